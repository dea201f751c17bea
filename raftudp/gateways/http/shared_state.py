"""What all requests of one gateway share."""

from typing import Final

from raftudp.client.slots import Slots
from raftudp.gateways.http.idempotency import RequestRecords
from raftudp.gateways.http.sign_in import SignIn
from raftudp.gateways.http.versioned_keys import VersionedKeys
from raftudp.gateways.http.watches import SharedWatches
from raftudp.gateways.shared.access_housekeeping import start_housekeeping
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.quota import Quota
from raftudp.gateways.shared.settings import TokenLimits
from raftudp.limits import (
    HTTP_LOCK_WAITS_MAXIMUM,
    HTTP_TOKEN_LOCK_WAITS_MAXIMUM,
    HTTP_TOKEN_WATCHES_MAXIMUM,
    HTTP_WATCHES_MAXIMUM,
    LONG_CALLS_AT_A_TIME,
)

LISTS_MAXIMUM: Final = 32
"""Maximum number of pages of keys, locks or leases that the gateway reads at a time. Each page may
take a MiB of memory.
"""


class HttpState:
    """What the requests of one HTTP gateway share. Routes reach the cluster through a `Caller`."""

    def __init__(self, gateway: Gateway, waiting_locks_per_token: TokenLimits) -> None:
        client = gateway.client
        settings = gateway.settings
        self.gateway = gateway
        self.request_records = RequestRecords(client, settings.timeout_s, gateway.start_task)
        self.sign_in = SignIn(client, gateway.authenticator)
        start_housekeeping(gateway, is_etcd=False)

        self.keys = VersionedKeys(client)
        self.watches = SharedWatches(gateway)
        self.list_slots = Slots(LISTS_MAXIMUM)
        self.long_lists = Slots(LONG_CALLS_AT_A_TIME)

        self.watch_quota = Quota(
            HTTP_WATCHES_MAXIMUM, "watches", settings.watches_per_token, HTTP_TOKEN_WATCHES_MAXIMUM
        )
        self.lock_quota = Quota(
            HTTP_LOCK_WAITS_MAXIMUM,
            "requests that wait for a lock",
            waiting_locks_per_token,
            HTTP_TOKEN_LOCK_WAITS_MAXIMUM,
        )
