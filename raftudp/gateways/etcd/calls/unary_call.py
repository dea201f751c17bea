"""The steps of a call with one request and one response.

See raftudp/gateways/etcd/README.md#batches.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from starlette.requests import ClientDisconnect

from raftudp.client.results import Value
from raftudp.gateways.etcd.calls.call_limits import WORK_WITHOUT_TURNS, CallLimits
from raftudp.gateways.etcd.calls.methods import Method
from raftudp.gateways.etcd.calls.submissions import SharedRequest, Submissions
from raftudp.gateways.etcd.context.connection_writes import ConnectionWrites
from raftudp.gateways.etcd.context.etcd_caller import EtcdCaller
from raftudp.gateways.etcd.protocol.failures import Code, EtcdError
from raftudp.gateways.etcd.protocol.messages import Proto
from raftudp.gateways.etcd.protocol.streams import UnaryStream
from raftudp.gateways.etcd.services.plans import AuditedChange, Later, Plan
from raftudp.gateways.shared.turns import CALL_WORK, SMALL_CALL_WORK

type _Wait = Callable[[], Awaitable[None]]


class UnaryCall:
    """A call with one request and one response.

    The call runs as a chain of methods, each of which calls the next. A method that must wait
    passes a coroutine function to `_wait`, and that coroutine continues the chain. Every call
    reaches `end` exactly once. Public methods raise nothing.

    The stages, in order:

    1. `begin` gets the request, a slot for running calls, and a turn from the scheduler.
    2. `_plan` asks the service for a `Plan`. Without one, `_answer_without_plan` replaces 3 and 4.
    3. `_submit` passes the plan's request to the cluster.
    4. `complete` builds the response from the cluster's result.
    5. `_answer` writes the audit line and takes a turn for the response, and `_send` sends it.
    6. `end` releases everything. An error or `cancel` leads here from any stage.
    """

    def __init__(
        self,
        method: Method,
        caller: EtcdCaller,
        stream: UnaryStream,
        limits: CallLimits,
        submissions: Submissions,
        *,
        earlier_calls: int,
        leave_batch: Callable[[UnaryCall], None],
    ) -> None:
        self.method = method
        self.caller = caller
        self.stream = stream
        self._leave_batch: Callable[[UnaryCall], None] | None = leave_batch
        """A callback that removes the call from the batch of calls that share one token check. None
        once the call has begun.
        """
        self._earlier_calls = earlier_calls
        self._limits = limits
        self._submissions = submissions

        self._is_open = False
        self._has_ended = False
        self._work = 0
        """The estimated processor cost that this call has added to `CallLimits.work`."""
        self._submitted: tuple[SharedRequest, Callable[[Value], Proto | Later]] | None = None
        """The pending request to the cluster, and the function that builds the response."""
        self._change: AuditedChange | None = None
        """What the audit line of this call's write will record. None for a read, before the write
        is submitted, and after its success has been logged.
        """
        self._writes: ConnectionWrites | None = None
        """The writes of the call's connection, while its own write waits for the cluster."""
        self._next_wait: _Wait | None = None
        self._task: asyncio.Task[None] | None = None

    # -- the request ------------------------------------------------------------------------------

    def begin(self) -> None:
        """Begin the call, whose token was checked just now."""
        self._leave_batch = None
        try:
            self._limits.open(self._earlier_calls)
            self._is_open = True

            request = self.stream.receive_now()
            if request is None:
                self._wait(self._receive)
                return

            has_slot = self._limits.take_slot_now(self.caller, self._earlier_calls)
            if not has_slot:
                self._wait(partial(self._wait_for_slot, request))
                return

            self._work = self._work_of(request)
            turn = self._limits.take_turn(self.caller.share, self._work)
            if turn is None:
                self._plan(request)
            else:
                self._wait(partial(self._plan_later, request, turn))
        except Exception as error:
            self.end(error)

    async def _receive(self) -> None:
        await self._wait_for_slot(only_request(await self.stream.receive()))

    async def _wait_for_slot(self, request: Proto) -> None:
        if not self._limits.take_slot_now(self.caller, self._earlier_calls):
            await self._limits.wait_for_slot(
                self.caller, request.ByteSize(), self.stream.token_name
            )
        self._work = self._work_of(request)
        turn = self._limits.take_turn(self.caller.share, self._work)
        await self._plan_later(request, turn)

    def _work_of(self, request: Proto) -> int:
        method = self.method
        if method.plan is None or not self.caller.origin.is_grpc:
            return CALL_WORK
        return SMALL_CALL_WORK if method.work_of is None else method.work_of(request)

    async def _plan_later(self, request: Proto, turn: asyncio.Future[None] | None) -> None:
        if turn is not None:
            await turn
        if self.method.needs_token:
            await self.caller.known.confirm()  # the token check may be old by now
        self._plan(request)

    def _plan(self, request: Proto) -> None:
        method = self.method
        caller = self.caller
        if method.plan is None:
            assert method.answer is not None, "only a lasting method has neither"
            self._wait(partial(self._answer_without_plan, Later(method.answer, caller, request)))
            return

        plan = method.plan(caller, request)
        if isinstance(plan, Later):
            self._wait(partial(self._answer_without_plan, plan))
        elif plan.change is not None and caller.gateway.log.is_behind():
            self._wait(partial(self._submit_later, plan))
        else:
            self._submit(plan)

    async def _submit_later(self, plan: Plan) -> None:
        await self.caller.known.wait_for_log()
        self._submit(plan)

    def _submit(self, plan: Plan) -> None:
        submission = self._submissions.add(plan, self, self.caller.origin.connection)
        self._submitted = (submission, plan.respond)
        self._change = plan.change
        if plan.change is not None:
            self._writes = self.caller.shared.writes.part_of(self.caller.share)
            self._writes.begin(self)

    async def _answer_without_plan(self, later: Later) -> None:
        """Answer a call with the result of the coroutine function `later`, instead of a `Plan`."""
        # Such a call costs `CALL_WORK`. It needs a turn for what its first turn did not cover.
        more_work = CALL_WORK - self._work
        if more_work:
            self._work = CALL_WORK
            turn = self._limits.take_turn(self.caller.share, more_work)
            if turn is not None:
                await turn
        if self.method.needs_token:
            await self.caller.known.confirm()
        self._answer(await later())

    # -- the response -----------------------------------------------------------------------------

    def complete(self, outcome: Value | Exception) -> None:
        """Answer the call with the result of its request to the cluster."""
        assert self._submitted is not None, "a cancelled call leaves its submission"
        _, respond = self._submitted
        self._submitted = None
        if self._writes is not None:
            self._writes.end(self, outcome)
            self._writes = None

        if isinstance(outcome, Exception):
            self.end(outcome)
            return
        try:
            response = respond(outcome)
            if isinstance(response, Later):
                self._wait(partial(self._answer_later, response))
            else:
                self._answer(response)
        except Exception as error:
            self.end(error)

    async def _answer_later(self, later: Later) -> None:
        # The call now costs `CALL_WORK` too, but only its response is left. So it doesn't use
        # `take_turn`, which admits requests: `_answer` takes a turn for the whole amount.
        self._limits.add_work(CALL_WORK - self._work)
        self._work = CALL_WORK
        self._answer(await later())

    def _answer(self, response: Proto) -> None:
        if self._change is not None:
            self.caller.known.audit_change(*self._change, None)
            self._change = None
        limits = self._limits
        if limits.work <= WORK_WITHOUT_TURNS or limits.answers.turns.take_now(self._work):
            self._send(response)
        else:
            self._wait(partial(self._send_later, response))

    async def _send_later(self, response: Proto) -> None:
        await self._limits.answers.take(self._work)
        self._send(response)

    def _send(self, response: Proto) -> None:
        rest = self.stream.send_now(response)
        if rest is None:
            self.end(None)
        else:
            self._stop_running()  # a caller that reads nothing holds no slot
            self._wait(partial(self._send_rest, rest))

    async def _send_rest(self, rest: _Wait) -> None:
        await rest()
        self.end(None)

    # -- the end ----------------------------------------------------------------------------------

    def cancel(self) -> None:
        """Cancel the call and its task, if any, because nobody waits for the answer any more."""
        if self._task is None:
            self.end(asyncio.CancelledError())
        else:
            # The call's memory is free only when its task has ended, perhaps without starting.
            self._task.add_done_callback(lambda _: self.end(asyncio.CancelledError()))
            self._task.cancel()

    def end(self, error: Exception | asyncio.CancelledError | None) -> None:
        """End the call: write any pending audit line, release its resources, and end its stream."""
        if self._has_ended:
            return

        self._has_ended = True
        self._next_wait = None
        self._task = None

        if self._leave_batch is not None:
            self._leave_batch(self)
        if self._submitted is not None:
            submission, _ = self._submitted
            submission.remove(self)
        if self._writes is not None:
            self._writes.end(self, None)
        if self._change is not None:
            self.caller.known.audit_change(*self._change, error)

        if self._is_open:
            self._limits.close(self._work)
        self._work = 0
        self.caller.release_slot()
        self.caller.release_memory()

        if isinstance(error, asyncio.CancelledError):
            self.stream.end(ClientDisconnect())
        else:
            self.stream.end(error)

    def _stop_running(self) -> None:
        self._limits.remove_work(self._work)
        self._work = 0
        self.caller.release_slot()

    # -- waiting ----------------------------------------------------------------------------------

    def _wait(self, wait: _Wait) -> None:
        self._next_wait = wait
        if self._task is None:
            self._task = asyncio.create_task(self._follow_in_own_task())

    async def _follow_in_own_task(self) -> None:
        try:
            await self._await_steps()
        except (Exception, asyncio.CancelledError) as error:
            self.end(error)
        self._task = None

    async def _await_steps(self) -> None:
        while (wait := self._next_wait) is not None:
            self._next_wait = None
            await wait()


class UnaryCallInTask(UnaryCall):
    """A unary call of the JSON API. Its steps wait in the task of its HTTP request, instead of a
    task of their own.
    """

    _changed: asyncio.Future[None] | None = None
    _error: BaseException | None = None

    async def follow(self) -> None:
        """Run the call's waiting steps in the current task until the call ends. Raises the call's
        error, if any.
        """
        try:
            while not self._has_ended:
                self._changed = asyncio.get_running_loop().create_future()
                await self._changed
                await self._await_steps()
        except (Exception, asyncio.CancelledError) as error:
            self.end(error)
            raise
        else:
            if self._error is not None:
                raise self._error.with_traceback(None)  # many calls may share this error
        finally:
            self._error = None  # avoids a cycle: the error's traceback refers to this call

    def end(self, error: Exception | asyncio.CancelledError | None) -> None:
        # `follow` tells the caller.
        super().end(error)
        self._error = error
        self._wake()

    def _wait(self, wait: _Wait) -> None:
        self._next_wait = wait
        self._wake()

    def _wake(self) -> None:
        if self._changed is not None and not self._changed.done():
            self._changed.set_result(None)


def only_request(requests: list[Proto]) -> Proto:
    """The call's request. Raises EtcdError unless there is exactly one."""
    if len(requests) != 1:
        raise EtcdError(Code.INVALID_ARGUMENT, "raftudp: this call takes one request")
    return requests[0]
