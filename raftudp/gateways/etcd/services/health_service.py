"""gRPC's health service. It says the same as `/readyz`, and needs no token either."""

from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.messages import Proto, pb
from raftudp.gateways.etcd.protocol.streams import MessageStream
from raftudp.gateways.shared.racing import until_first_ends


async def check(caller: EtcdCaller, request: Proto) -> Proto:
    """Health.Check: report whether the gateway is ready. As in etcd, only the empty service name is
    known, which stands for the whole gateway.
    """
    if request.service:
        raise EtcdError(Code.NOT_FOUND, "unknown service")
    return pb.HealthCheckResponse(status=_status(caller))


async def list_all(caller: EtcdCaller, _request: Proto) -> Proto:
    """Health.List: return the gateway's status, under the empty service name."""
    return pb.HealthListResponse(statuses=[{"key": "", "value": {"status": _status(caller)}}])


async def watch(caller: EtcdCaller, stream: MessageStream) -> None:
    """Health.Watch: send the gateway's status, and send it again when its readiness changes."""
    is_known = not any(request.service for request in await stream.receive())

    async def send_changes() -> None:
        sent = None
        while True:
            status = _status(caller) if is_known else pb.ServingStatus.SERVICE_UNKNOWN
            if status == sent:
                await caller.gateway.readiness_checked.wait()
            else:
                sent = status
                await stream.send(pb.HealthCheckResponse(status=status))

    async def end_at_stop() -> None:
        await caller.gateway.stopping.wait()
        raise EtcdError(*failures.STOPPED)

    await until_first_ends(send_changes(), end_at_stop())


def _status(caller: EtcdCaller) -> int:
    statuses = pb.ServingStatus
    is_ready = caller.gateway.is_ready and not caller.gateway.is_log_stalled
    status: int = statuses.SERVING if is_ready else statuses.NOT_SERVING
    return status
