"""Distinguishes transient errors, which long-running loops retry, from permanent errors."""

from raftudp.errors import ClientError, NoAnswer, NotDone, OutcomeUnknown


def is_passing(error: ClientError) -> bool:
    """Whether the same call of the same client can succeed later.

    This includes errors that last until an administrator acts, such as a lost quorum or a full
    store: the client continues afterwards. Any other error needs a new client or another program.
    """
    return isinstance(error, NoAnswer | NotDone | OutcomeUnknown) and not error.is_final
