"""Which copies of login records a gateway keeps, and how it stores them."""

import asyncio
from unittest import mock

from raftudp.core.store.commands import Put
from raftudp.core.store.login_record import LoginRecord, decode_logins, encode_logins
from raftudp.gateways.shared.login_records import LoginRecords
from raftudp.limits import LOGIN_RECORD_PREFIX
from tests.core.store.restoring import BEGIN
from tests.in_memory_async_client import InMemoryAsyncClient
from tests.in_memory_cluster import InMemoryCluster


async def test_an_idle_copy_keeps_its_sign_outs() -> None:
    records = LoginRecords(mock.Mock(), mock.Mock())
    records.add("ada", LoginRecord(signed_out=(2**40,)))
    records.drop_idle()
    assert 2**40 in records["ada"].signed_out


def test_a_sign_out_is_stored_while_a_restore_is_pending() -> None:
    """Also in a full store, where a transaction could not use the reserve for login records."""
    replicas = InMemoryCluster(1, data_bytes_maximum=1).create_cluster()
    key = LOGIN_RECORD_PREFIX + b"ada"
    replicas.write(Put(key, encode_logins(LoginRecord(signed_out=(1,)))))
    replicas.write(BEGIN)

    async def run() -> None:
        async with InMemoryAsyncClient(replicas, 60) as client:
            records = LoginRecords(client, asyncio.create_task)
            records.add("ada", LoginRecord(signed_out=(2,)))
            await records.save()

    asyncio.run(run())

    assert replicas.leader().state.restore is not None
    assert decode_logins(replicas.value(key)).signed_out == (1, 2)
