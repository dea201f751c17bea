"""The interactive shell for a raftudp cluster, built on the client library."""

import sys

from raftudp.common.compat.moved_modules import MovedModules
from raftudp_shell.old_paths import MOVED

sys.meta_path.append(MovedModules(MOVED))
