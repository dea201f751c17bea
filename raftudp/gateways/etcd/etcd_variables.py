"""Finds access restrictions that etcd's environment variables configure, but that this gateway
would not enforce.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from raftudp.common.user_text import decode_chunks
from raftudp.errors import TextError

SETTINGS_OF_ETCD: Final = ("etc/default/etcd", "etc/etcd/etcd.conf")
"""The files in which the packages of Debian and Red Hat keep etcd's variables."""
_VARIABLE: Final = re.compile(r"""^[ \t]*(?:export )?(\w+) *= *["']?([^"'\s]*)""", re.MULTILINE)
_REPLACEMENTS: Final = {
    "ETCD_CERT_FILE": "TLS_CERTIFICATE_FILE",
    "ETCD_AUTO_TLS": "TLS_CERTIFICATE_FILE",
    "ETCD_TRUSTED_CA_FILE": "CLIENT_CERT_AUTH",  # with it, etcd requires a certificate too
    "ETCD_CLIENT_CERT_AUTH": "CLIENT_CERT_AUTH",
    "ETCD_CLIENT_CRL_FILE": "CLIENT_CRL_FILE",
    "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME": "CLIENT_CERT_ALLOWED_HOSTNAME",
    "ETCD_TLS_MIN_VERSION": "TLS_MIN_VERSION",
    "ETCD_CIPHER_SUITES": "TLS_MIN_VERSION",  # etcd's list does not apply to TLS 1.3
}
_ADDITIONS: Final = {"TLS_MIN_VERSION": "=TLS1.3", "CLIENT_CERT_AUTH": " and RAFTUDP_USERS_FILE"}
_UNRESTRICTED: Final = ("", "none", "false", "f", "0", "tls1.2")


def dropped_restrictions(of_etcd: Mapping[str, str], own: Mapping[str, object]) -> list[str]:
    """Return a warning for each client restriction that is set for etcd but not for the gateway.
    `of_etcd` and `own` map the names of etcd's and raftudp's environment variables to their values.
    """
    warnings = []
    for theirs, ours in _REPLACEMENTS.items():
        variable = f"RAFTUDP_{ours}"
        if _restricts(of_etcd.get(theirs)) and not _restricts(own.get(variable)):
            remedy = variable + _ADDITIONS.get(ours, "")
            warnings.append(
                f"{theirs} restricts the clients of etcd, but raftudp does not read it."
                f" Set {remedy}"
            )
    return warnings


def variables_in(path: Path) -> dict[str, str]:
    """The variables in a file of settings for systemd. There are none if it can't be read."""
    try:
        text = "".join(decode_chunks([path.read_bytes()], errors="replace"))
    except OSError, TextError:
        return {}
    return dict(_VARIABLE.findall(text))


def _restricts(value: object) -> bool:
    return str(value).lower() not in _UNRESTRICTED
