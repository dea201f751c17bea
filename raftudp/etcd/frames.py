"""Cuts the bytes of an HTTP/2 connection into pieces with a limited number of frames."""

from __future__ import annotations

from typing import Final

PREFACE_BYTES: Final = 24
HEAD_BYTES: Final = 9
"""Before each frame: its length (3 bytes), type, flags, and stream (4 bytes)."""
FRAME_BYTES_MAXIMUM: Final = 16_384
FRAMES_MAXIMUM: Final = 64
PIECE_BYTES: Final = 131_072
_PLAIN_DATA: Final = b"\0\0"
"""The type DATA, without padding, and not the end of its stream."""


class Frames:
    """What has arrived and is not parsed yet."""

    def __init__(self) -> None:
        self._bytes = b""
        self._at = 0
        self._has_preface = False

    def add(self, data: bytes) -> None:
        """Take bytes from the socket."""
        self._bytes, self._at = self._bytes[self._at :] + data, 0

    @property
    def has_bytes(self) -> bool:
        """Whether anything is left."""
        return bool(self._bytes)

    def take(self) -> list[bytes]:
        """The next whole frames. Go's client sends each renewal in a frame of its own, so those
        that only continue the data of the previous one are joined with it.
        """
        data, at = self._bytes, self._at
        frames: list[bytes] = []
        if not self._has_preface:
            self._has_preface = len(data) >= PREFACE_BYTES
            self._at = PREFACE_BYTES if self._has_preface else 0
            return [data[:PREFACE_BYTES], *self.take()] if self._has_preface else []
        last_start = min(len(data) - HEAD_BYTES, at + PIECE_BYTES)
        while len(frames) < FRAMES_MAXIMUM and at <= last_start:
            length, kind = int.from_bytes(data[at : at + 3]), data[at + 3 : at + HEAD_BYTES]
            end = at + HEAD_BYTES + length
            if length > FRAME_BYTES_MAXIMUM:
                raise ValueError("the frame is larger than the server's settings allow")
            if end > len(data):
                break
            if kind.startswith(_PLAIN_DATA) and data.startswith(kind, end + 3):
                frame, at = _joined(data, at, kind)
            else:
                frame, at = data[at:end], end
            frames.append(frame)
        self._bytes, self._at = (data, at) if at < len(data) else (b"", 0)
        return frames


def _joined(data: bytes, at: int, kind: bytes) -> tuple[bytes, int]:
    """One frame for those of one kind that begin at `at`, and where they end."""
    parts, limit = [], min(len(data), at + HEAD_BYTES + FRAME_BYTES_MAXIMUM)
    while data.startswith(kind, at + 3):
        end = at + HEAD_BYTES + int.from_bytes(data[at : at + 3])
        if end > limit:
            break
        parts.append(data[at + HEAD_BYTES : end])
        at = end
    body = b"".join(parts)
    return len(body).to_bytes(3) + kind + body, at
