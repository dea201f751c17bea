"""The background task that stores which rights and logins have ended."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from raftudp.errors import ClientError, StoreFull
from raftudp.limits import TOKEN_RECORD_PREFIX
from raftudp.serving.access.tokens import decode_record
from raftudp.serving.api_server import ApiServer
from raftudp.serving.authentication import name_conflict

INTERVAL_S: Final = 0.5
FULL_PAUSE_S: Final = 30.0


def start_upkeep(server: ApiServer, *, is_etcd: bool) -> None:
    """Call this before the first request. Only etcd's API has default rights, and needs marks."""
    server.authenticator.users.name_file("etcd" if is_etcd else "http")
    server.keep_running(partial(_keep_logins, server))
    server.keep_running(partial(_keep_marks, server, is_etcd=is_etcd))


async def _keep_logins(server: ApiServer) -> None:
    authenticator, cluster = server.authenticator, server.cluster
    while True:
        if cluster != server.cluster:
            cluster = server.cluster
            authenticator.login_records.save_again()
        try:
            await authenticator.users.end_old_logins()
            await authenticator.login_records.save()
        except ClientError as error:
            await _after_failure(server, error)
        await asyncio.sleep(INTERVAL_S)


async def _keep_marks(server: ApiServer, *, is_etcd: bool) -> None:
    authenticator, cluster, checked = server.authenticator, server.cluster, None
    needs_tokens = authenticator.has_users_file or authenticator.takes_certificates
    revision = 0
    while True:
        if cluster != server.cluster:
            cluster = server.cluster
            authenticator.limited.save_again()
        try:
            if is_etcd or authenticator.has_users_file:
                before, revision = revision, await _follow_restores(server, revision)
                checked = checked if revision == before else None
            if is_etcd:
                await authenticator.limited.load()
            if needs_tokens and (users := authenticator.users.by_name) is not checked:
                await _check_tokens(server)
                checked = users
            if is_etcd:
                await authenticator.limited.save()
        except ClientError as error:
            await _after_failure(server, error)
        await asyncio.sleep(INTERVAL_S)


async def _follow_restores(server: ApiServer, since: int) -> int:
    """A backup brings marks and logins, which a server otherwise reads only at its start. Takes and
    returns a revision after the latest known restore, which is 0 at first.
    """
    if since:
        if not await server.keyspace.was_replaced(since):
            return since
        server.authenticator.limited.is_loaded = False
        server.authenticator.users.compare_again()
    return await server.keyspace.revision()


async def _check_tokens(server: ApiServer) -> None:
    """Mark the tokens, and warn of those that a user hides. The users file can't be refused for
    this: it must hold without a cluster, and after a restore has brought back old tokens.
    """
    authenticator = server.authenticator
    for item in await server.client.list(TOKEN_RECORD_PREFIX):
        name = item.key.removeprefix(TOKEN_RECORD_PREFIX).decode(errors="replace")
        if authenticator.takes_certificates:
            authenticator.limited.add_token(name)
        if name in authenticator.users.by_name:
            message = "A user has the name of a token."
            server.log.warning("user_hides_token", message=message, error=name_conflict(name))
            if (record := decode_record(name, item.value)) is not None:
                authenticator.limited.add_hidden(record)


async def _after_failure(server: ApiServer, error: ClientError) -> None:
    """Other failures are those of the whole cluster, and have their own reports."""
    if isinstance(error, StoreFull):
        message = "The store is full, so other servers don't learn of ended logins and rights."
        server.log.warning("access_not_saved", message=message, error=str(error))
        await asyncio.sleep(FULL_PAUSE_S)
