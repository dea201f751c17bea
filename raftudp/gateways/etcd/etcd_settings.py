"""The settings that only the etcd gateway has."""

import re
from dataclasses import dataclass, field
from typing import Final

from raftudp.common.machine_memory import RESERVED_BYTES, memory_maximum
from raftudp.common.sizes import parse_size, size_text
from raftudp.common.user_text import split_list
from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR, NAME, name_in
from raftudp.limits import ETCD_ANSWER_BYTES_MAXIMUM, ETCD_OPERATIONS_MAXIMUM, MIB
from raftudp.system.network.addresses import HostPort

PORT: Final = 2379
ANSWER_BYTES_MINIMUM: Final = 8 * MIB
"""Smallest allowed value of `--answer-bytes-maximum`. It has room for the largest key with its
value, in protobuf and in JSON.
"""
_URL: Final = re.compile(r"https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}")


def default_answer_bytes(memory_bytes: int | None = None) -> int:
    """Return the default memory limit for large answers. It is half of the memory that remains
    after `RESERVED_BYTES` for the program and large requests, within fixed bounds.

    The other half is for watches, small answers, unread events, and freed memory that can't be used
    again.
    """
    half = ((memory_bytes or memory_maximum()) - RESERVED_BYTES) // 2
    return min(max(half, ANSWER_BYTES_MINIMUM), ETCD_ANSWER_BYTES_MAXIMUM)


@dataclass(frozen=True, slots=True)
class EtcdSettings:
    """The settings of one gateway."""

    anonymous_token: str | None = None
    """The name of the user or token whose rights apply to callers without credentials, or with an
    unknown certificate. None if `--anonymous-token` is not given.
    """
    advertise_urls: tuple[str, ...] = ()
    """The URLs that `MemberList` returns. If empty, it returns the addresses that the gateways have
    announced in the store.
    """
    answer_bytes_maximum: int = field(default_factory=default_answer_bytes)
    """Memory limit for all large answers that are being built or sent."""
    listen: HostPort | None = None
    """The address on which the gateway listens, which it announces to the other gateways for
    `MemberList`. Nothing is announced if this is None, or if `advertise_urls` is set.
    """
    client_cert_auth: bool = False
    """Whether each call needs a client certificate."""
    operations_maximum: int = ETCD_OPERATIONS_MAXIMUM
    """Maximum length of each list in a transaction: `compare`, `success` and `failure`."""

    def require_rights_of_certificates(self, *, has_users_file: bool) -> None:
        """Raise ConfigurationError if certificates are required, but no setting gives them rights.

        A gateway that started and denied everyone would let a rollout replace all working ones.
        """
        if self.client_cert_auth and not (has_users_file or self.anonymous_token):
            raise ConfigurationError(
                "--client-cert-auth does not say which rights a certificate has. Declare the"
                " certificates' names in --users-file FILE (RAFTUDP_USERS_FILE). Or give unknown"
                " names the rights of one user or token with --anonymous-token NAME"
                f" (RAFTUDP_ANONYMOUS_TOKEN); `{ADMINISTRATOR}` has all rights"
            )


def parse_etcd_settings(
    anonymous_token: str | None, advertise_urls: str, answer_bytes_maximum: str | None = None
) -> EtcdSettings:
    """Parse the etcd gateway's command-line options. Raises ConfigurationError if an option is
    invalid.
    """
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
    return EtcdSettings(anonymous_token or None, urls, _answer_bytes(answer_bytes_maximum))


def _answer_bytes(text: str | None) -> int:
    if not text:
        return default_answer_bytes()
    try:
        size_bytes = parse_size(text)
    except ValueError as error:
        raise ConfigurationError(f"--answer-bytes-maximum is not valid: {error}") from None
    if size_bytes < ANSWER_BYTES_MINIMUM:
        raise ConfigurationError(
            f"--answer-bytes-maximum {text!r} is too small for the largest key: give at least"
            f" {size_text(ANSWER_BYTES_MINIMUM)}"
        )
    return size_bytes
