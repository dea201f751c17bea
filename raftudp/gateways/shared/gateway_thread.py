"""A gateway for a `LocalCluster`. It runs in a thread, so its routes can control the replicas."""

import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final, Self

from raftudp.gateways.shared.access.token_file import create_token_file, read_token_file
from raftudp.gateways.shared.settings import GatewaySettings, listen_on
from raftudp.operations.local.local_cluster import LocalCluster
from raftudp.operations.local.ports import HOST
from raftudp.system.network.addresses import HostPort

if TYPE_CHECKING:
    from raftudp.gateways.shared.gateway import Gateway
    from raftudp.gateways.shared.running import Api

TOKEN_FILE: Final = "token"  # noqa: S105  # the name of a file
STOP_TIMEOUT_S: Final = 2.0


class GatewayThread:
    """A gateway on 127.0.0.1 during a `with` block. Its token and log are in the cluster's
    directory. Entering the block returns at once; connections wait until the gateway has started.
    """

    def __init__(self, cluster: LocalCluster, api: Api, *, port: int, name: str) -> None:
        """Create the token file if needed, open the log and listen on `port`, or on a free port if
        `port` is 0 or taken. Raises ConfigurationError or OSError.
        """
        self.token_file = cluster.directory / TOKEN_FILE
        self.log_file = cluster.directory / f"{name}.jsonl"  # `*.log` are the logs of replicas
        create_token_file(self.token_file)
        self.token = read_token_file(self.token_file)[0]

        self._settings = GatewaySettings(
            tuple(cluster.addresses.values()),
            cluster.key_file,
            self.token_file,
            str(cluster.marker_file),
        )

        self._log = self.log_file.open("ab")
        try:
            self._listener = listen_on(HostPort(HOST, port))
        except OSError:
            self._listener = listen_on(HostPort(HOST, 0))
        self.port: int = self._listener.getsockname()[1]
        self.url = f"http://{HOST}:{self.port}"

        self._api = api
        self._thread = threading.Thread(target=self._run, name=f"raftudp {name}", daemon=True)
        self._lock = threading.Lock()
        self._waiting: list[Callable[[Gateway], None]] = []
        self._schedule: Callable[[Callable[[Gateway], None]], object] = self._waiting.append

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._call(lambda gateway: gateway.stopping.set())
        self._thread.join(STOP_TIMEOUT_S)

    def _call(self, action: Callable[[Gateway], None]) -> None:
        """Run `action` in the gateway's event loop, as soon as the gateway has started."""
        with self._lock, suppress(RuntimeError):  # the loop has ended
            self._schedule(action)

    def _run(self) -> None:
        import asyncio  # noqa: PLC0415  # the prompt does not wait for these imports

        from raftudp.gateways.shared.gateway_log import GatewayLog  # noqa: PLC0415  # likewise
        from raftudp.gateways.shared.running import run, serve  # noqa: PLC0415  # likewise
        from raftudp.server.runtime.setting import LogFormat  # noqa: PLC0415  # likewise

        def on_start(gateway: Gateway) -> None:
            loop = asyncio.get_running_loop()
            with self._lock:
                self._schedule = lambda action: loop.call_soon_threadsafe(action, gateway)
            for action in self._waiting:
                action(gateway)

        with self._listener, self._log:
            log = GatewayLog(LogFormat.JSON, "info", self._log.fileno())
            try:
                run(serve(self._settings, self._api, self._listener, log, on_start))
            except Exception:
                log.exception("http_failed", message="The gateway has ended because of an error.")
