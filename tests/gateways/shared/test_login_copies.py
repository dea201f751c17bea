"""Which copies of login records a gateway keeps."""

import asyncio
from unittest import mock

from raftudp.core.store.login_record import LoginRecord
from raftudp.gateways.shared.login_records import LoginRecords


def test_an_idle_copy_keeps_its_sign_outs() -> None:
    async def run() -> None:
        records = LoginRecords(mock.Mock(), mock.Mock())
        records.add("ada", LoginRecord(signed_out=(2**40,)))
        records.drop_idle()
        assert 2**40 in records["ada"].signed_out

    asyncio.run(run())
