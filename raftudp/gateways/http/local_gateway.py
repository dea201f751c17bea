"""The gateway of a `LocalCluster`."""

import secrets
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from raftudp.gateways.http.gateway_settings import PORT, sign_in_url
from raftudp.gateways.http.loading import MoreRoutes, gateway_api
from raftudp.gateways.shared.gateway_thread import GatewayThread
from raftudp.operations.local.local_cluster import LocalCluster

if TYPE_CHECKING:
    from starlette.routing import Route

    from raftudp.gateways.http.shared_state import HttpState
    from raftudp.gateways.shared.gateway import Gateway

CODE_S: Final = 7 * 24 * 3_600
"""How long the code in a link from `LocalGateway.sign_in_url` is valid. This is long, because the
link that `raftudp up` prints may be needed much later.
"""


class LocalGateway(GatewayThread):
    """A gateway on 127.0.0.1 during a `with` block."""

    def __init__(
        self, cluster: LocalCluster, *, port: int = PORT, more_routes: MoreRoutes | None = None
    ) -> None:
        """Listen on `port`, or on a free port if `port` is 0 or taken. Raises ConfigurationError or
        OSError.
        """

        def on_load(shared: HttpState) -> Iterable[Route]:
            self._sign_in = shared.sign_in
            return more_routes(shared) if more_routes else ()

        super().__init__(cluster, gateway_api(on_load), port=port, name="gateway")

    def sign_in_url(self) -> str:
        """A new link that signs one browser in as the administrator."""
        code = secrets.token_hex(16)

        def accept(gateway: Gateway) -> None:
            self._sign_in.accept_code(code, gateway.authenticator.administrator, CODE_S)

        self._call(accept)
        return sign_in_url(self.url, code)
