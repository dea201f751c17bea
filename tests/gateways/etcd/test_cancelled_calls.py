"""What is left of a call that its caller has cancelled."""

import gc
import weakref

from raftudp.gateways.etcd.context.open_streams import OpenStream
from raftudp.gateways.etcd.transport.grpc_call import GrpcCall
from tests.gateways.etcd.raw_http2 import CREATE, READ, WATCH, RawClient, reset
from tests.gateways.http.world import GatewayWorld


def test_a_cancelled_call_is_freed_without_the_collector(client: RawClient) -> None:
    """Its half-built answer no longer counts for the limit of memory, so it must not stay."""
    gc.collect()
    gc.disable()
    try:
        earlier = [each for each in gc.get_objects() if type(each) is GrpcCall]
        stream = client.begin(body=READ[:-1], ends=False)
        assert client.works()
        calls = [
            weakref.ref(each)
            for each in gc.get_objects()
            if type(each) is GrpcCall and each not in earlier
        ]
        assert calls
        client.send(reset(stream))
        assert client.works() and client.works()
        assert not any(call() for call in calls)
    finally:
        gc.enable()


def test_a_cancelled_stream_is_freed(world: GatewayWorld, client: RawClient) -> None:
    def open_streams() -> set[OpenStream]:
        gc.collect()
        return {each for each in gc.get_objects() if type(each) is OpenStream}

    earlier = open_streams()
    stream = client.begin(WATCH, CREATE, ends=False)
    world.until(lambda: open_streams() - earlier)

    client.send(reset(stream))
    assert client.works() and client.works()

    assert not open_streams() - earlier
