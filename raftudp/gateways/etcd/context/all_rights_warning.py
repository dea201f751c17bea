"""Warns, in the log and through `raftudp access`, if client certificates with unknown names get all
rights.
"""

import asyncio
import socket
from contextlib import suppress
from typing import Final

from raftudp.errors import ClientError
from raftudp.gateways.etcd.context.member_urls import ANNOUNCED_S, INTERVAL_S, RENEWAL_S
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.shared.access.management import ALL_RIGHTS_ADVICE
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR
from raftudp.gateways.shared.gateway import Gateway
from raftudp.limits import ALL_RIGHTS_REPORT_PREFIX

_MESSAGE: Final = f"A certificate with an unknown name has all rights. {ALL_RIGHTS_ADVICE}"


async def warn_of_all_rights(gateway: Gateway, settings: EtcdSettings) -> None:
    """Warn if client certificates with unknown names get all rights; otherwise return at once.

    The warning is logged once. It is also stored as an expiring key for `raftudp access`, which
    this coroutine renews until it is cancelled.
    """
    authenticator = gateway.authenticator
    clock = asyncio.get_running_loop().time
    if settings.anonymous_token != ADMINISTRATOR or not authenticator.takes_certificates:
        return

    gateway.log.warning("certificates_have_all_rights", message=_MESSAGE)

    key = ALL_RIGHTS_REPORT_PREFIX + socket.gethostname().encode(errors="replace")
    reported_in = None
    renewal_s = 0.0
    while True:
        cluster = gateway.cluster
        if cluster != reported_in or clock() >= renewal_s:
            with suppress(ClientError):
                await gateway.client.put(key, b"", ttl=ANNOUNCED_S)
                reported_in = cluster
                renewal_s = clock() + RENEWAL_S
        await asyncio.sleep(INTERVAL_S)
