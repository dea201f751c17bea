"""What all calls of one server for etcd's API share."""

from __future__ import annotations

import asyncio
from typing import Final

from raftudp.client.keys.renewals import Renewals
from raftudp.etcd.etcd_settings import EtcdSettings
from raftudp.etcd.lease_rights import LeaseRights
from raftudp.etcd.shared_reads import Shared, SharedReads
from raftudp.limits import ETCD_WATCHES_MAXIMUM
from raftudp.serving.api_server import ApiServer
from raftudp.serving.change_feed import ChangeFeed
from raftudp.serving.quota import Memory, Quota
from raftudp.serving.turns import Share, Turns
from raftudp.store.keys.intervals import NO_END

CATCH_UPS_MAXIMUM: Final = 128
"""So many watches read from the replicas by themselves at a time."""


class SharedState:
    """Services reach it through their `EtcdCaller`."""

    def __init__(self, server: ApiServer, settings: EtcdSettings) -> None:
        space = server.client.keys
        self.settings = settings
        self.reads = SharedReads(space)
        self.first_pages = Shared(space.first_page)
        self.answer_memory = Memory(settings.answer_bytes_maximum)
        self.renewals = Renewals(space)
        self.lease_rights = LeaseRights(space)
        self.lease_turns = Turns()
        """For renewals. One connection may need more than an equal part of the others."""
        self.feed = ChangeFeed(
            lambda after: space.watch(b"\0", NO_END, after=after, with_previous=True),
            Share(server.urgent_turns),
        )
        """The changes of all keys, for all watches."""
        self.catch_up_slots = asyncio.Semaphore(CATCH_UPS_MAXIMUM)
        self.watch_quota = Quota(
            ETCD_WATCHES_MAXIMUM,
            "watches",
            server.settings.watches_per_token,
            ETCD_WATCHES_MAXIMUM // 2,
        )
