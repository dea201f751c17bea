"""Background tasks that store two kinds of facts in the cluster: which logins have ended, and which
names have belonged to a user or token.
"""

import asyncio
from functools import partial
from typing import Final

from raftudp.errors import ClientError, StoreFull
from raftudp.gateways.shared.access.tokens import decode_record
from raftudp.gateways.shared.authentication import name_conflict
from raftudp.gateways.shared.gateway import Gateway
from raftudp.limits import TOKEN_RECORD_PREFIX

INTERVAL_S: Final = 0.5
FULL_PAUSE_S: Final = 30.0


def start_housekeeping(gateway: Gateway, *, is_etcd: bool) -> None:
    """Start the background tasks for tokens and logins. Call this before the first request.

    Only etcd's API gives default rights to unknown callers. So only that API records the names of
    users and tokens, which must never get those rights (see `LimitedNames`).
    """
    api = "etcd" if is_etcd else "http"
    gateway.authenticator.users.name_file(api)

    gateway.keep_running(partial(_keep_logins, gateway))
    gateway.keep_running(partial(_keep_marks, gateway, is_etcd=is_etcd))


async def _keep_logins(gateway: Gateway) -> None:
    authenticator = gateway.authenticator
    cluster = gateway.cluster

    while True:
        if cluster != gateway.cluster:
            cluster = gateway.cluster
            authenticator.login_records.save_again()
        authenticator.login_records.drop_idle()

        try:
            await authenticator.users.end_old_logins()
            await authenticator.login_records.save()
        except ClientError as error:
            await _after_failure(gateway, error)
        await asyncio.sleep(INTERVAL_S)


async def _keep_marks(gateway: Gateway, *, is_etcd: bool) -> None:
    authenticator = gateway.authenticator
    cluster = gateway.cluster
    checked = None
    needs_tokens = authenticator.has_users_file or authenticator.takes_certificates
    revision = 0

    while True:
        if cluster != gateway.cluster:
            cluster = gateway.cluster
            authenticator.limited.save_again()

        try:
            if is_etcd or authenticator.has_users_file:
                before = revision
                revision = await _follow_restores(gateway, before)
                if revision != before:
                    checked = None

            if is_etcd:
                await authenticator.limited.load()

            users = authenticator.users.by_name
            if needs_tokens and users is not checked:
                await _check_tokens(gateway)
                checked = users

            if is_etcd:
                await authenticator.limited.save()
        except ClientError as error:
            await _after_failure(gateway, error)

        await asyncio.sleep(INTERVAL_S)


async def _follow_restores(gateway: Gateway, since: int) -> int:
    """If a backup was restored after revision `since`, have the names of former users and the login
    records read again. A gateway otherwise reads them only at its start.

    Returns the value of `since` for the next call. The first call passes 0.
    """
    if since:
        if not await gateway.keyspace.was_replaced(since):
            return since
        gateway.authenticator.limited.load_again()
        gateway.authenticator.users.compare_again()
    return await gateway.keyspace.revision()


async def _check_tokens(gateway: Gateway) -> None:
    """Record and warn of each token that is disabled because a user has the same name. If the
    gateway accepts client certificates, also record all token names in `LimitedNames`.

    Such a conflict does not make the users file invalid. The file must stay usable while the
    cluster is unreachable, and after a restore has brought back old tokens.
    """
    authenticator = gateway.authenticator
    for item in await gateway.client.list(TOKEN_RECORD_PREFIX):
        name = item.key.removeprefix(TOKEN_RECORD_PREFIX).decode(errors="replace")
        if authenticator.takes_certificates:
            authenticator.limited.add_token(name)
        if name in authenticator.users.by_name:
            message = "A user has the name of a token."
            gateway.log.warning("user_hides_token", message=message, error=name_conflict(name))
            if (record := decode_record(name, item.value)) is not None:
                authenticator.limited.add_hidden(record)


async def _after_failure(gateway: Gateway, error: ClientError) -> None:
    """If the store is full, log that and pause."""
    # Other failures are those of the whole cluster, and have their own reports.
    if isinstance(error, StoreFull):
        message = "The store is full, so other gateways don't learn of ended logins and rights."
        gateway.log.warning("access_not_saved", message=message, error=str(error))
        await asyncio.sleep(FULL_PAUSE_S)
