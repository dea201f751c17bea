"""The advice in the client's errors that only a Python program can follow, and what a command says
in its place.
"""

from typing import Final

NOT_BEGUN: Final = (
    "the watch could not begin with its `with` block, and the next read begins it. When the block"
    " was entered: "
)
START_AGAIN: Final = "Start a new watch without `after`: it begins with the current contents"
NEW_CLIENT: Final = "create a new client"
OLDER_DATA: Final = "A new client can read the older data"
REPEAT_CALL: Final = (
    "repeat the call. The client continues with a new cluster when its `with` blocks for locks,"
    " leases and `present` have ended"
)
BEGUN_ANEW: Final = "the client was reset by begin_anew(), or by a restart of `raftudp up`"

_IN_COMMANDS: Final = {
    NOT_BEGUN: "",
    START_AGAIN: "Run 'watch' again. Without --changes, it begins with the current keys",
    NEW_CLIENT: "start this command again",
    OLDER_DATA: "A new shell can read the older data",
    REPEAT_CALL: "run the command again",
    BEGUN_ANEW: "`raftudp up` was started again with a new cluster; run the command again",
}


def for_command(message: str) -> str:
    """Return a message with advice for the user of a command. It may quote an error anywhere."""
    for in_python, in_command in _IN_COMMANDS.items():
        message = message.replace(in_python, in_command)
    return message
