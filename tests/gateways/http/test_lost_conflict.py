"""A conditional request is not tried again after a recovery that has lost its conflict."""

from functools import partial
from types import SimpleNamespace
from typing import ClassVar

import pytest
from starlette.requests import Request

from raftudp.client.async_client import AsyncClient
from raftudp.client.change_scope import ChangeScope
from raftudp.client.client_base import state_of
from raftudp.client.keys.watches import Position
from raftudp.errors import OutcomeUnknown
from raftudp.gateways.http.caller import ConditionFailed
from raftudp.gateways.http.routes.conditions import Conditions
from raftudp.gateways.http.versioned_keys import VersionedKeys
from raftudp.simulation.applications.records import COUNTER
from tests.simulation.schedules.conflict_schedules import AMOUNT, START, ConflictWorld


class PutWorld(ConflictWorld):
    """The call is a request with `If-Match: *`. Its write has two copies."""

    puts: ClassVar = {COUNTER: b"%d" % (START + AMOUNT)}
    deletes: tuple[bytes, ...] = ()
    attempts = 0

    async def _add_amount(self, client: AsyncClient) -> int:
        state_of(client).timeout_s = self._timeout_s
        keys = VersionedKeys(client)
        caller = SimpleNamespace(
            get=lambda key: keys._read((key, None, False)),
            change_scope=partial(ChangeScope, state_of(client)),
        )
        request = Request({"type": "http", "headers": [(b"if-match", b"*")]})

        await Conditions(request).change(caller, COUNTER, partial(self._change_if, keys))
        return START + AMOUNT

    async def _change_if(self, keys: VersionedKeys, version: Position | None) -> None:
        self.attempts += 1
        if self.attempts == 1:
            self._cut_off_with_leader()

        if await keys.transact({COUNTER: version}, self.puts, self.deletes) is None:
            raise ConditionFailed


class DeleteWorld(PutWorld):
    """The next read finds no key, although the request itself has deleted it."""

    puts: ClassVar = {}
    deletes = (COUNTER,)


@pytest.mark.parametrize("scene", [PutWorld, DeleteWorld])
def test_the_outcome_is_unknown(scene: type[PutWorld]) -> None:
    with scene(0) as world:
        world.recover()

        assert isinstance(world.error, OutcomeUnknown)
        assert "an earlier attempt may have been done" in str(world.error)
