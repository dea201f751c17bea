"""Types of the native module. README.md in this folder explains it."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, final

INTERFACE: Final[int]

def decode_transaction(
    data: bytes,
    classes: tuple[type, ...],
    targets: tuple[int, ...],
    relations: tuple[int, ...],
    key_bytes_maximum: int,
    value_bytes_maximum: int,
    elements_maximum: int,
    /,
) -> Any: ...
def encode_cbor(value: object, /) -> bytes | None: ...
def encode_key_values(
    number: int, keys: tuple[bytes, ...], records: tuple[bytes, ...], /
) -> bytes: ...

@final
class Codec:
    """Decodes and decrypts, encodes and encrypts messages; for any number of threads."""

    def __new__(cls, parts: dict[str, object], /) -> Codec: ...
    def decode(self, kind: int, body: bytes, /) -> Any: ...
    def encode(self, message: tuple[Any, ...], /) -> bytes | None: ...
    def decrypt(
        self,
        datagrams: Sequence[Any],
        processes: Mapping[bytes, object],
        joined: dict[int, int],
        decrypt_other: Callable[[bytes], object],
        decode_other: Callable[[Any, bytes], object],
        /,
    ) -> list[Any]: ...
    def encrypt(
        self,
        cipher: object,
        take_counters: Callable[[int], int],
        messages: Sequence[Any],
        prefixes: Mapping[Any, bytes],
        encode_other: Callable[[Any], bytes],
        /,
    ) -> list[Any]: ...

@final
class ReplayWindow:
    """See formats/wire/replay_window.py."""

    def accept(self, counter: int, /) -> bool: ...

@final
class DatagramSocket:
    """Receives and sends on a UDP socket that another object owns."""

    kernel_drops: Final[int]
    def __new__(
        cls,
        descriptor: int,
        is_ipv6: bool,
        pair: Callable[[Any, bytes], Any],
        report_error: Callable[[int], None],
        segments: type,
        /,
    ) -> DatagramSocket: ...
    def receive(self, enough: int, per_message: int, /) -> list[Any]: ...
    def send(self, datagrams: Sequence[Any], position: int, use_gso: bool, /) -> int: ...
    def forget_senders(self) -> None: ...

@final
class WriteApplier:
    """Applies small writes to the store. See `ReplicatedState.apply_small_writes`."""

    def __new__(cls, receipt_class: type, no_failure: int, /) -> WriteApplier: ...
    def apply(
        self,
        sessions: object,
        executor: object,
        offset: int,
        only_puts: bool,
        outstanding_maximum: int,
        results_maximum: int,
        entries: list[Any],
        position: int,
        kind: int,
        index: int,
        allowance: int,
        applied: list[Any] | None,
        /,
    ) -> tuple[int, int]: ...
    def parts_of(self, data: bytes, /) -> int: ...
    def key_of(self, data: bytes, /) -> tuple[bytes, int, int] | None: ...
