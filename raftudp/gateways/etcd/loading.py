"""Imports the etcd gateway lazily. This module can be imported without the optional dependencies of
`raftudp[etcd]`.
"""

from functools import partial
from typing import TYPE_CHECKING

from raftudp.common.extras import how_to_install
from raftudp.errors import ConfigurationError
from raftudp.gateways.etcd.etcd_settings import EtcdSettings
from raftudp.gateways.shared.settings import require_extra

if TYPE_CHECKING:
    from raftudp.gateways.shared.running import Api


def etcd_api(settings: EtcdSettings) -> Api:
    """Import the etcd gateway, and return the factory of its connection handler. Raises
    ConfigurationError if required packages are missing.
    """
    try:
        from raftudp.gateways.etcd.etcd_connection import EtcdConnections  # noqa: PLC0415  # see above
    except ModuleNotFoundError as error:
        raise ConfigurationError(
            f"the packages for etcd's API are missing ({error.name}). {how_to_install('etcd')}"
        ) from None
    require_extra()
    return partial(EtcdConnections, settings)
