"""Finds misspelt `RAFTUDP_` environment variables, which would otherwise be silently ignored."""

import re
from collections.abc import Iterable
from typing import Final

_PREFIX: Final = "RAFTUDP_"
_OF_SERVE: Final = (
    "ADDRESS DATAGRAM_BYTES DATA_BYTES_MAXIMUM DATA_DIRECTORY ELECTION_TIMEOUT_MS HEARTBEAT_MS"
    " HISTORY_BYTES_MAXIMUM HTTP INSECURE KEY_FILE LAST_COPY_TIMEOUT LISTEN LOG_FORMAT LOG_LEVEL"
    " MACHINE MARKER NAME ON_STOP OWN_MARKER SERVERS STOP_TIMEOUT"
)
SETTINGS: Final = frozenset(_OF_SERVE.split())
"""The names of the environment variables of `raftudp serve`, without the prefix `RAFTUDP_`. Other
commands share the most important ones. Only these are suggested for a misspelt variable.
"""
_OF_OTHERS: Final = (
    "ALLOW_HOST GATEWAY_PORT TLS_CERTIFICATE_FILE TLS_KEY_FILE TOKEN_FILE "
    "TRUSTED_PROXIES WAITING_LOCKS_PER_TOKEN WATCHES_PER_TOKEN "
    "ADVERTISE_URLS ANONYMOUS_TOKEN ANSWER_BYTES_MAXIMUM ETCD ETCD_PORT TLS_CLIENT_CA_FILE "
    "CLIENT_CERT_AUTH MAX_TXN_OPS USERS_FILE "
    "CLIENT_CERT_ALLOWED_HOSTNAME CLIENT_CRL_FILE TLS_MIN_VERSION "
    "BASE_PORT CLIENTS ENCODING FAULTS FIRST_SEED HOLD JOBS JSON KEYS KEY_BYTES NO_SHELL OUTPUT"
    " OUTSTANDING PLANT QUIET RATE READ_SHARE REPLAY REPLICAS SCENE SECONDS SEEDS TIMELINE TIMEOUT"
    " TIME_LIMIT TRACE TTL VALUE_BYTES WAIT FOREVER OVERDUE_AFTER REPLACES REPOSITORY_TIMEOUT"
    " IN_MEMORY"
)
OTHER_OPTIONS: Final = frozenset(_OF_OTHERS.split())
"""The names, without the prefix `RAFTUDP_`, of the environment variables for options that only
commands other than `serve` have. They are listed here, because a running command does not import
the other commands.
"""
_NO_OPTIONS: Final = frozenset(
    {
        "PARENT_PROCESS",
        "LEASE",
        "LOCK_TOKEN",
        "LOCK_GUARD",
        "IMAGE",
        "TRACEBACK",
        "PYTEST_SERVERS",
    }
)
_OF_KUBERNETES: Final = r"(.*_)?(SERVICE_HOST|SERVICE_PORT(_.*)?|PORT(_[0-9]+_.*)?)"
"""Matches the names, after `RAFTUDP_`, of the environment variables that Kubernetes sets for a
Service whose name begins with `raftudp`. They must not be reported as misspelt settings.
"""
_SIMILARITY_MINIMUM: Final = 0.75


def misspelt_settings(environment: Iterable[str]) -> list[str]:
    """Return a warning for each unknown `RAFTUDP_` variable whose name resembles an unset variable
    of `raftudp serve`.
    """
    names = {name.removeprefix(_PREFIX) for name in environment if name.startswith(_PREFIX)}
    known = SETTINGS | OTHER_OPTIONS | _NO_OPTIONS
    unknown = {name for name in names - known if not re.fullmatch(_OF_KUBERNETES, name)}
    candidates = sorted(SETTINGS - names)

    warnings = []
    for name in sorted(unknown):
        setting = _resembled(name, candidates)
        if setting:
            warnings.append(
                f"{_PREFIX}{name} is no setting, and is ignored; did you mean {_PREFIX}{setting}?"
            )
    return warnings


def _resembled(name: str, settings: Iterable[str]) -> str | None:
    """Return the setting that most resembles `name`, or None if none is similar enough."""
    return max(
        (setting for setting in settings if _similarity(name, setting) >= _SIMILARITY_MINIMUM),
        key=lambda setting: _similarity(name, setting),
        default=None,
    )


def _similarity(name: str, setting: str) -> float:
    """Score how closely a variable's name resembles a setting; higher means more similar. An
    abbreviation such as DATA_DIR, and a longer name such as MARKER_FILE, count as similar.
    """
    from difflib import SequenceMatcher  # noqa: PLC0415 (most commands start without it)

    ratio = SequenceMatcher(None, name, setting).ratio()

    short = name.replace("_", "")
    whole = setting.replace("_", "")
    is_abbreviation = len(short) >= 3 and whole.startswith(short)
    is_longer_name = name.startswith(f"{setting}_")
    if is_abbreviation or is_longer_name:
        return max(ratio, _SIMILARITY_MINIMUM + ratio / 4)
    return ratio
