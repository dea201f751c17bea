"""Which operating system this is.

See raftudp/operations/local/README.md for what differs without Linux.
"""

from __future__ import annotations

import os
from typing import Final

IS_LINUX: Final = os.uname().sysname == "Linux"
