"""A counter and a queue of each system, behind one interface.

raftudp's part also runs with the baseline release. Each class imports its own library, so that the
others need not be installed.
"""

from abc import ABC, abstractmethod
from argparse import Namespace
from collections.abc import Callable, Sequence
from typing import Any, ClassVar

TIMEOUT_S = 60
TTL_S = 120
"""So that no worker loses its job on a busy machine."""


class StoreClient(ABC):
    """One connection, for one process. The names of its keys begin with `options.name`."""

    @abstractmethod
    def __init__(self, options: Namespace) -> None: ...

    @staticmethod
    @abstractmethod
    def request_method() -> tuple[type, str]:
        """The method of the library that is called once for each request."""

    @abstractmethod
    def increment(self) -> None: ...

    @abstractmethod
    def counter(self) -> int: ...

    @abstractmethod
    def put_job(self, value: str) -> None: ...

    @abstractmethod
    def put_jobs(self, values: Sequence[str]) -> None:
        """Add the jobs in one transaction."""

    @abstractmethod
    def work(self, function: Callable[[str], None]) -> None:
        """Run jobs until SIGTERM."""

    @abstractmethod
    def unfinished_jobs(self) -> int:
        """Those that wait, run or have failed."""

    @abstractmethod
    def close(self) -> None: ...


class RaftudpClient(StoreClient):
    def __init__(self, options: Namespace) -> None:
        from raftudp import Client

        self._client = Client(options.servers, key_file=options.key_file, timeout=TIMEOUT_S)
        self._key = f"{options.name}/counter"
        self._prefix = f"{options.name}/jobs/"
        self._queue = self._client.queue(self._prefix, str, ttl=TTL_S)

    @staticmethod
    def request_method() -> tuple[type, str]:
        from raftudp.client.connection.link import Link

        return Link, "submit"

    def increment(self) -> None:
        self._client.increment(self._key)

    def counter(self) -> int:
        return self._client.increment(self._key, 0)

    def put_job(self, value: str) -> None:
        self._queue.put(value)

    def put_jobs(self, values: Sequence[str]) -> None:
        self._client.transact(put={f"{self._prefix}waiting/{one[-32:]}": one for one in values})

    def work(self, function: Callable[[str], None]) -> None:
        self._queue.work(lambda job: function(job.value))

    def unfinished_jobs(self) -> int:
        return sum(self._queue.counts())

    def close(self) -> None:
        self._client.close()


class KazooClient(StoreClient):
    def __init__(self, options: Namespace) -> None:
        import kazoo.client

        # By default, a counter gives up after its second conflict.
        retry = {"max_tries": -1, "max_delay": 1}
        self._client = kazoo.client.KazooClient(options.servers, TTL_S, command_retry=retry)
        self._client.start(TIMEOUT_S)
        self._counter = self._client.Counter(f"/{options.name}/counter")
        self._queue = self._client.LockingQueue(f"/{options.name}/jobs")

    @staticmethod
    def request_method() -> tuple[type, str]:
        import kazoo.client

        return kazoo.client.KazooClient, "_call"

    def increment(self) -> None:
        self._counter += 1

    def counter(self) -> int:
        return self._counter.value

    def put_job(self, value: str) -> None:
        self._queue.put(value.encode())

    def put_jobs(self, values: Sequence[str]) -> None:
        self._queue.put_all([value.encode() for value in values])

    def work(self, function: Callable[[str], None]) -> None:
        while True:
            function(self._queue.get().decode())
            self._queue.consume()

    def unfinished_jobs(self) -> int:
        return len(self._queue)

    def close(self) -> None:
        self._client.stop()
        self._client.close()


class RqClient(StoreClient):
    """The counter is Redis' INCR. RQ keeps its results, because `result_ttl=0` makes it slower."""

    function: ClassVar[Callable[[str], None]]
    """Of the worker in this process."""

    def __init__(self, options: Namespace) -> None:
        import redis
        import rq

        self._redis = redis.Redis.from_url(f"redis://{options.servers}")
        self._key = f"{options.name}/counter"
        self._queue = rq.Queue(options.name, self._redis)

    @staticmethod
    def request_method() -> tuple[type, str]:
        """A pipeline counts as one request."""
        import redis

        return redis.Connection, "send_packed_command"

    def increment(self) -> None:
        self._redis.incr(self._key)

    def counter(self) -> int:
        return int(self._redis.get(self._key) or 0)

    def put_job(self, value: str) -> None:
        self._queue.enqueue(run_rq_job, value)

    def put_jobs(self, values: Sequence[str]) -> None:
        prepare = self._queue.prepare_data
        self._queue.enqueue_many([prepare(run_rq_job, [value]) for value in values])

    def work(self, function: Callable[[str], None]) -> None:
        import rq

        RqClient.function = function
        # The default worker forks for each job, and is much slower.
        rq.SimpleWorker([self._queue], connection=self._redis).work(logging_level="ERROR")

    def unfinished_jobs(self) -> int:
        queue = self._queue
        return len(queue) + len(queue.started_job_registry) + len(queue.failed_job_registry)

    def close(self) -> None:
        self._redis.close()


def run_rq_job(value: str) -> None:
    """RQ imports a job's function by its name."""
    RqClient.function(value)


def count_requests(kind: type[StoreClient], count: Callable[[], None]) -> None:
    """Call `count` for each request of this process. Repeated packets are not counted."""
    owner, name = kind.request_method()
    method = getattr(owner, name)

    def counting(*arguments: Any, **keywords: Any) -> Any:
        count()
        return method(*arguments, **keywords)

    setattr(owner, name, counting)


CLIENTS: dict[str, type[StoreClient]] = {
    "raftudp": RaftudpClient,
    "kazoo": KazooClient,
    "rq": RqClient,
}
