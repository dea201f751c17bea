"""The settings that only the server for etcd's API has."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from raftudp.common.user_text import split_list
from raftudp.errors import ConfigurationError
from raftudp.serving.access.tokens import NAME, name_in

PORT: Final = 2379
_URL: Final = re.compile(r"https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}")


@dataclass(frozen=True, slots=True)
class EtcdSettings:
    """The settings of one server."""

    anonymous_token: str | None = None
    """The name of the token whose rights callers without credentials have."""
    advertise_urls: tuple[str, ...] = ()
    """For the list of members. Without any, each caller gets the address that it has used."""


def parse_etcd_settings(anonymous_token: str | None, advertise_urls: str) -> EtcdSettings:
    """Read the options. Raises ConfigurationError."""
    if anonymous_token and (name_in(anonymous_token) or not NAME.fullmatch(anonymous_token)):
        raise ConfigurationError(
            "--anonymous-token is not valid: give the name of a token, not the token itself."
            " `raftudp access list` shows the names"
        )
    urls = tuple(url.removesuffix("/") for url in split_list(advertise_urls))
    if not all(map(_URL.fullmatch, urls)):
        raise ConfigurationError(
            f"--advertise-urls {advertise_urls!r} is not valid: write scheme, host and port, as in"
            " http://10.0.0.1:2379,http://10.0.0.2:2379"
        )
    return EtcdSettings(anonymous_token or None, urls)
