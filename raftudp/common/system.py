"""Which operating system this is.

See raftudp/operations/local/README.md for what differs without Linux.
"""

import os
from typing import Final

IS_LINUX: Final = os.uname().sysname == "Linux"
