"""Loads the optional native module: parts of `wire`, `network`, `store` and `etcd`, written in C.

raftudp/native/README.md explains the module. Its classes and functions are None here if it is not
active.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from raftudp.common.system import IS_LINUX

if TYPE_CHECKING:
    from raftudp.native import _native

VARIABLE: Final = "RAFTUDP_NATIVE"
"""The environment variable that disables the native module if it is `0`, `off` or the like."""
INTERFACE: Final = 13
"""The version of the native module's interface. It must be equal to INTERFACE in native.h, so that
a module built from older source is not used.
"""
REBUILD: Final = (
    "install a C compiler and Python's headers (apt install gcc python3-dev), then install raftudp"
    " again"
)
_REASON_FILE: Final = os.path.join(os.path.dirname(__file__), "not_built.txt")
"""The file in which `build_hook.py` records what was missing to build the module."""
_DISABLED: Final = f"disabled by {VARIABLE}"
_NOT_LINUX: Final = "it needs Linux"
_FREE_THREADED: Final = "it does not support free-threaded Python"
_OFF: Final = frozenset({"0", "f", "false", "n", "no", "off"})


def _load() -> tuple[Any, str]:
    """Import the native module. Returns the module and '', or None and the reason why it is not
    active.
    """
    if os.environ.get(VARIABLE, "").strip(" \t\r\n\"'").lower() in _OFF:
        return None, _DISABLED
    if not IS_LINUX:
        return None, _NOT_LINUX
    if "t" in sys.abiflags:
        return None, _FREE_THREADED

    try:
        loaded: Any = import_module("raftudp.native._native")
    except ModuleNotFoundError:
        return None, f"not built{_reason_of_build()}; {REBUILD}"
    except ImportError as error:
        return None, f"can't be loaded: {error}"
    if loaded.INTERFACE != INTERFACE:
        return None, "built from older source; reinstall raftudp"
    return loaded, ""


def _reason_of_build() -> str:
    try:
        with open(_REASON_FILE, encoding="utf-8") as file:
            return f" ({file.read()})"
    except OSError:
        return ""


_module, _why_not = _load()
IS_ACTIVE: Final = _module is not None
Codec: Final[type[_native.Codec] | None] = getattr(_module, "Codec", None)
ReplayWindow: Final[type[_native.ReplayWindow] | None] = getattr(_module, "ReplayWindow", None)
WriteApplier: Final[type[_native.WriteApplier] | None] = getattr(_module, "WriteApplier", None)
DatagramSocket: Final[type[_native.DatagramSocket] | None] = getattr(
    _module, "DatagramSocket", None
)
decode_transaction: Final[Callable[..., Any] | None] = getattr(_module, "decode_transaction", None)
encode_cbor: Final[Callable[[object], bytes | None] | None] = getattr(_module, "encode_cbor", None)
encode_key_values: Final[Callable[[int, tuple[bytes, ...], tuple[bytes, ...]], bytes] | None] = (
    getattr(_module, "encode_key_values", None)
)


def describe() -> str:
    """Whether the module is active, and if not, why."""
    return "active" if IS_ACTIVE else f"not active: {_why_not}"


def is_missing() -> bool:
    """Whether the native module failed to load, although this platform supports it and the user has
    not disabled it.
    """
    return _why_not not in {"", _DISABLED, _NOT_LINUX, _FREE_THREADED}
