"""The interactive shell on a raftudp cluster: it knows the client library and nothing below it."""

import sys

from raftudp.common.compat.moved_modules import MovedModules
from raftudp_shell.old_paths import MOVED

sys.meta_path.append(MovedModules(MOVED))
