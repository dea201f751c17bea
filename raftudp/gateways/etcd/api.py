"""Handles the token, errors, metrics and log lines of each call, and routes etcd's JSON API."""

import asyncio
from collections.abc import Callable, MutableMapping
from contextlib import closing
from functools import partial
from typing import Any, Final

from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import Receive, Scope, Send

from raftudp.errors import ClientError
from raftudp.gateways.etcd.calls.batches import Batches
from raftudp.gateways.etcd.calls.call_limits import CallLimits
from raftudp.gateways.etcd.calls.methods import BY_JSON_PATH, Method, unimplemented
from raftudp.gateways.etcd.calls.stream_limits import StreamLimits
from raftudp.gateways.etcd.calls.submissions import Submissions
from raftudp.gateways.etcd.calls.unary_call import UnaryCall, UnaryCallInTask, only_request
from raftudp.gateways.etcd.context.connection_writes import StreamArrivals
from raftudp.gateways.etcd.context.etcd_caller import CallOrigin, EtcdCaller
from raftudp.gateways.etcd.context.shared_state import SharedState
from raftudp.gateways.etcd.etcd_metrics import EtcdMetrics
from raftudp.gateways.etcd.etcd_probes import CHECK_PATHS, probe_routes
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.etcd.protocol import failures
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError, etcd_error
from raftudp.gateways.etcd.protocol.json_messages import compact_json
from raftudp.gateways.etcd.protocol.streams import MessageStream
from raftudp.gateways.etcd.transport.grpc_call import GrpcCall
from raftudp.gateways.etcd.transport.http2_request import Http2Request
from raftudp.gateways.etcd.transport.json_call import JsonCall, error_response
from raftudp.gateways.shared.application import Application
from raftudp.gateways.shared.connections import CONNECTION
from raftudp.gateways.shared.gateway import Gateway
from raftudp.gateways.shared.probes import Gauges
from raftudp.gateways.shared.proxies import public_url
from raftudp.gateways.shared.requests import address_of, header
from raftudp.gateways.shared.responses import HttpError
from raftudp.gateways.shared.turns import CALL_WORK

INTERVAL_S: Final = 1.0


class EtcdApi(Application):
    """etcd's API in gRPC and in JSON."""

    def __init__(self, gateway: Gateway, settings: EtcdSettings) -> None:
        self.shared = SharedState(gateway, settings)
        self._space = gateway.keyspace
        self.limits = CallLimits()
        self._submissions = Submissions(gateway)
        self._batches = Batches(self._submissions)
        self._streams = StreamLimits()
        self._metrics = EtcdMetrics(gateway)

        routes = [Route(path, _JsonEndpoint(self), methods=["POST"]) for path in BY_JSON_PATH]
        routes += probe_routes(gateway)
        shared = self.shared
        gauges = Gauges(
            lambda: shared.watch_quota.used,
            waiting_locks=lambda: shared.lock_queues.waiting_count,
            answer_memories=(shared.answer_memory, shared.small_answer_memory),
            others=self._metrics.text,
        )
        super().__init__(gateway, routes, gauges, compact_json)

    def is_urgent(self, scope: Scope) -> bool:
        """Whether an HTTP request is scheduled ahead of ordinary requests. Lease renewals and
        health checks are examples.
        """
        path = scope["path"]
        return path.endswith("/lease/keepalive") or path in CHECK_PATHS or super().is_urgent(scope)

    def begin_grpc(self, call: GrpcCall, method: Method) -> Callable[[], None] | None:
        """Start to answer a call. Returns the function that cancels a unary call, or None for a
        call that runs in its own task. Raises EtcdError.
        """
        caller = EtcdCaller(self.gateway, self.shared, call.origin)
        caller.require_certificate()
        if method.needs_arrivals:
            call.note_arrivals(StreamArrivals(self.shared.writes.part_of(caller.share)))
        if method.is_lasting:
            call.run_lasting(partial(self._answer_lasting, method, caller))
            return None

        unary = UnaryCall(
            method,
            caller,
            call,
            self.limits,
            self._submissions,
            earlier_calls=call.earlier_calls,
            leave_batch=self._batches.remove,
        )
        self._batches.add(unary)
        return unary.cancel

    def end_grpc(self, call: GrpcCall, error: Exception | None) -> EtcdError | None:
        """Count a finished call in the metrics. Returns the error to send, or None on success."""
        if isinstance(error, ClientDisconnect):
            return EtcdError(*failures.TIMED_OUT)

        state = {"route": call.route, "token_name": call.token_name}
        failure = None if error is None else self._failure(error, state, call.origin.address)
        status = failure.counted_status if failure else 200
        self.count(state, "POST", status, call.began_s)
        return failure

    async def answer_json(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer a request to one of the paths below `/v3/`."""
        request = Request(scope, receive)
        method = BY_JSON_PATH[scope["path"]]
        stream = scope[CONNECTION] if isinstance(scope[CONNECTION], Http2Request) else None
        origin = CallOrigin(
            address=address_of(request),
            url=public_url(request),
            token=header(request, b"grpc-metadata-token") or header(request, b"authorization"),
            certificate_name=scope[CONNECTION].certificate_name,
            requires_leader=header(request, b"grpc-metadata-hasleader") == "true",
            connection=scope[CONNECTION],
            is_grpc=False,
            large_calls=stream.large_calls if stream else None,
            is_http2=stream is not None,
        )

        call = JsonCall(request, send, method.request, is_stream=method.stream is not None)
        scope["state"]["route"] = method.path
        if not method.is_lasting:  # nobody would read the answer
            origin.connection.cancel_task_at_end()
        elif stream is not None:
            stream.keep()

        try:
            earlier_calls = stream.earlier_calls if stream else 0
            answering = self._answer_json(method, call, origin, earlier_calls)
            await call.run(answering, is_lasting=method.is_lasting)
        except (EtcdError, ClientError, HttpError) as error:
            if not call.has_sent:
                raise
            await call.finish(self._failure(error, scope["state"], origin.address))
        else:
            await call.finish(None)

    async def _answer_json(
        self, method: Method, call: JsonCall, origin: CallOrigin, earlier_calls: int
    ) -> None:
        caller = EtcdCaller(self.gateway, self.shared, origin)
        caller.require_certificate()

        if method.needs_arrivals:
            writes = self.shared.writes.part_of(caller.share)
            with closing(StreamArrivals(writes)) as arrivals:
                call.note_arrivals(arrivals)
                await self._answer_lasting(method, caller, call)
            return
        if method.is_lasting:
            await self._answer_lasting(method, caller, call)
            return

        unary = UnaryCallInTask(
            method,
            caller,
            call,
            self.limits,
            self._submissions,
            earlier_calls=earlier_calls,
            leave_batch=self._batches.remove,
        )
        self._batches.add(unary)
        await unary.follow()

    async def _answer_lasting(
        self, method: Method, caller: EtcdCaller, call: MessageStream
    ) -> None:
        """Answer a call that may stay open indefinitely: a stream, or a wait such as for a lock."""
        if not method.is_impatient:
            await self._serve_lasting(method, caller, call)
            return

        # After `no leader`, Go's client gives up its sessions, although the outage may be short.
        async with caller.unless_cut_off(failures.TIMED_OUT):
            await self._serve_lasting(method, caller, call)

    async def _serve_lasting(self, method: Method, caller: EtcdCaller, call: MessageStream) -> None:
        # Such a call does not count against the limit on running calls, so it can't keep out the
        # call for which it waits.
        origin = caller.origin
        if method.needs_token:
            caller.accept(await caller.identify())
            call.note_caller(caller.token.name)

        name = call.token_name or origin.address
        with self._streams.use(method, name, takes_connection=not origin.is_http2):
            if method.stream is not None:
                await origin.connection.urgent_share.take(CALL_WORK)
                await method.stream(caller, call)
                return

            assert method.answer is not None, "a lasting method has one of the two"
            request = only_request(await call.receive())
            await caller.share.take(CALL_WORK)
            await caller.known.confirm()
            wait = await method.answer(caller, request)
            del request
            call.release_requests()
            await call.send(await wait())

    def _failure(
        self, error: Exception, state: MutableMapping[str, Any], address: str
    ) -> EtcdError:
        """Translate an exception to the error that etcd would send. If the error is worth logging,
        log raftudp's original message, which is more specific.
        """
        if isinstance(error, ClientError | HttpError):
            failure = etcd_error(error)
        elif isinstance(error, EtcdError):
            failure = error
        else:
            message = "A request failed because of a bug."
            self.gateway.log.error("http_failed", message=message, exc_info=error)
            return EtcdError(Code.INTERNAL, "raftudp: a bug. Report it with the gateway's log")

        if failure.is_worth_logging:
            reason = str(error.__cause__ or error)
            log_fields: dict[str, object] = {}
            for source in (error.__cause__, error):
                if isinstance(source, HttpError):
                    log_fields |= source.log_fields
            refusal = HttpError(failure.http_status, reason, log_fields=log_fields)
            self.log_refusal(state, address, refusal)
        return failure

    def response_to(self, request: Request, error: Exception) -> Response:
        """An error in the form of etcd's JSON API."""
        if isinstance(error, HTTPException) and error.status_code == 405:
            return super().response_to(request, error)
        if isinstance(error, HTTPException):
            error = unimplemented(request.scope["path"])
        failure = self._failure(error, request.scope["state"], address_of(request))
        request.scope["state"]["counted_status"] = failure.counted_status
        return error_response(failure)

    async def _wait_for_cluster(self) -> None:
        """Enable etcd's API in the cluster, and retry until that succeeds. Logs each new error."""
        told: str | None = None
        while True:
            try:
                await self._space.enable()
            except ClientError as error:
                if str(error) != told:
                    message = "The cluster does not serve etcd's API yet."
                    self.gateway.log.warning("etcd_waiting", message=message, error=str(error))
                told = str(error)
                await asyncio.sleep(INTERVAL_S)
            else:
                return

    def start_tasks(self) -> None:
        """Start the background tasks that enable etcd's API and track the leader, the member URLs
        and the metrics.
        """
        self.gateway.keep_running(self._wait_for_cluster)
        self.gateway.keep_running(self.shared.streams.follow_leader)
        self.gateway.keep_running(self.shared.streams.end_impatient_calls)
        self.gateway.keep_running(self.shared.member_urls.follow)
        self.gateway.keep_running(self._metrics.follow)


class _JsonEndpoint:
    """The ASGI application for calls in JSON."""

    # starlette takes only an object as an ASGI application, not a method.

    def __init__(self, api: EtcdApi) -> None:
        self._api = api

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._api.answer_json(scope, receive, send)
