"""Imports the server only when it is used. This module works without the extra `etcd`."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from raftudp.errors import ConfigurationError
from raftudp.etcd.etcd_settings import EtcdSettings

if TYPE_CHECKING:
    from raftudp.gateway.http_server import NewConnections


def etcd_api(settings: EtcdSettings) -> NewConnections:
    """What a gateway serves to be an etcd server. Raises ConfigurationError."""
    try:
        from raftudp.etcd.etcd_connection import EtcdConnections  # noqa: PLC0415  # see above
    except ModuleNotFoundError as error:
        raise ConfigurationError(
            f"the packages for etcd's API are missing ({error.name}). To install them, run this in"
            " the folder of raftudp's source:\npip install '.[etcd]'"
        ) from None
    return partial(EtcdConnections, settings)
