"""A call that stays open keeps neither its request's memory nor its connection's window."""

import gc
import json
from base64 import b64encode

import pytest

from raftudp.core.store.keys.commands import GrantLease
from raftudp.gateways.etcd.protocol.messages import pb
from tests.gateways.etcd.lock_calls import begin, error, waiting
from tests.gateways.etcd.raw_http2 import WATCH, RawClient, json_fields, message
from tests.gateways.http.world import GatewayWorld, Served


@pytest.mark.parametrize(
    ("count", "size", "is_json"), [(400, 12_000, False), (3, 200_000, False), (3, 200_000, True)]
)
def test_the_leader_resigns_behind_large_campaigns(
    world: GatewayWorld, served: Served, client: RawClient, count: int, size: int, is_json: bool
) -> None:
    """They all use one connection."""
    for lease in range(1, count + 2):
        world.store.write(GrantLease(lease, 600_000))
    first = client.response(begin(client, "Campaign", name=b"n", lease=1))
    calls = []
    for lease in range(2, count + 2):
        if is_json:
            body = {"name": "bg==", "lease": lease, "value": b64encode(bytes(size)).decode()}
            fields = json_fields("POST /v3/election/campaign")
            calls.append(client.begin(fields, json.dumps(body).encode()))
        else:
            calls.append(begin(client, "Campaign", name=b"n", lease=lease, value=bytes(size)))
        client.until(lambda: waiting(served))  # the first one is next in the queue
    client.until(lambda: waiting(served) == count)
    assert served.gateway.body_memory.used == 0
    own = pb.CampaignRequest(value=bytes(size))  # shows that the search finds such requests
    held = [each for each in gc.get_objects() if type(each) is pb.CampaignRequest]
    assert [id(each) for each in held if len(each.value) == size] == [id(own)]
    (won,) = first.messages(pb.CampaignResponse)
    assert error(client, begin(client, "Resign", leader=won.leader)) is None
    assert client.response(calls[0]).body


@pytest.mark.parametrize("call", ["Watch", "Observe"])
def test_streams_return_the_window_of_their_last_request(client: RawClient, call: str) -> None:
    """The requests have 4.8 MB together, mostly in a field that the gateway does not know."""
    unknown = b"\x7a\x80\x7d" + bytes(16_000)
    fields = dict(WATCH)
    request = pb.WatchRequest(create_request={"key": b"a"})
    if call == "Observe":
        fields[":path"] = "/v3electionpb.Election/Observe"
        request = pb.LeaderRequest(name=b"n")
    request.MergeFromString(unknown)
    streams = [client.begin(list(fields.items()), message(request)) for _ in range(300)]
    assert client.works()
    assert not any(client.responses[each].has_ended for each in streams)
