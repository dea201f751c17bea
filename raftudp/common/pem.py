"""Reads all blocks of a file in PEM format (RFC 7468), or refuses the file.

OpenSSL and `cryptography` skip what they don't recognise, so they would silently use only part of a
damaged file.
"""

import re
from base64 import b64decode, b64encode
from collections.abc import Collection
from typing import Final, NamedTuple

from raftudp.common.user_text import decode
from raftudp.errors import TextError

CERTIFICATES: Final = ("CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE")
KEYS: Final = ("PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY")
KEY_DETAILS: Final = (
    *("EC PARAMETERS", "DH PARAMETERS", "X9.42 DH PARAMETERS", "PUBLIC KEY", "RSA PUBLIC KEY"),
    *("CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST"),
)
"""The labels of PEM blocks that tools write beside a private key. They can be ignored, because they
don't affect who is trusted.
"""
REVOCATION_LIST: Final = "X509 CRL"

_BLOCK: Final = re.compile(rb"-----BEGIN ([A-Z0-9. ]{1,40})-----([^-]*)-----END \1-----")
_COMMENT: Final = re.compile(rb"\n[ \t]*#[^\n\0-\x08]*")
_INDENTED: Final = re.compile(rb"\n[ \t]+-----BEGIN ")
_BINARY: Final = re.compile(rb"[\0-\x08]")
_REST_OF_BLOCK: Final = re.compile(
    rb"-----(BEGIN|BEGI|BEG|BE|B|END|EN|E)\b|--\s?(BEGIN|END) [A-Z0-9 ]{0,40}(CERTIFICATE|KEY|CRL)"
    rb"|^[ \t]*(?![0-9a-fA-F]+\b)[A-Za-z0-9+/]{64,}(?![A-Za-z0-9+/]|[._-]\w)",
    re.MULTILINE,
)
"""Matches the remains of a damaged PEM block: a part of its BEGIN or END line, or a line of Base64
that is not a fingerprint or path.
"""


class PemError(ValueError):
    """A PEM file was refused. The message says why, without quoting the file's data, which may be
    secret.
    """


class PemBlock(NamedTuple):
    """One block of a PEM file, such as a certificate, a key or a revocation list."""

    label: str
    der: bytes

    def text(self) -> str:
        """The block in the strict form that every parser reads."""
        encoded = b64encode(self.der).decode()
        lines = "\n".join(re.findall(".{1,64}", encoded))
        return f"-----BEGIN {self.label}-----\n{lines}\n-----END {self.label}-----\n"


def parse(data: bytes, labels: Collection[str]) -> list[PemBlock]:
    """Return all blocks of a PEM file. Raises PemError if there is none, or if one is damaged or
    has a label that is not in `labels`.

    Descriptions may stand between the blocks. A line that begins with `#` is a comment.
    """
    text = _plain_text(data)
    # OpenSSL skips an indented block, so it may be an authority that was disabled on purpose.
    if _INDENTED.search(text) and b"\n-----BEGIN " in text:
        raise PemError("only some of its blocks are indented: delete them, or their indentation")

    parts = _BLOCK.split(text)
    for number, between in enumerate(parts[::3]):
        where = f"after block {number}" if number else "at its start"
        if _BINARY.search(between.rstrip(b"\0")):
            raise PemError(f"it has binary data {where}, such as DER or text in another encoding")
        if _REST_OF_BLOCK.search(between):
            raise PemError(f"it has a damaged, incomplete or encrypted block {where}")

    blocks: list[PemBlock] = []
    found_labels = map(bytes.decode, parts[1::3])
    bodies = parts[2::3]
    for label, body in zip(found_labels, bodies, strict=True):
        if label not in labels:
            raise PemError(f"block {len(blocks) + 1} is of the kind {label}, which is not used")

        encoded = body.translate(None, delete=b" \t\n")
        try:
            der = b64decode(encoded, validate=True)
        except ValueError:
            raise PemError(f"block {len(blocks) + 1} is damaged") from None
        blocks.append(PemBlock(label, der))

    if not blocks:
        raise PemError("it has nothing in PEM format")
    return blocks


def _plain_text(data: bytes) -> bytes:
    """Convert a file to UTF-8 with LF, and remove comments. Undecodable bytes stay, so the text
    between blocks may use any superset of ASCII.
    """
    try:
        text = decode(data, "surrogateescape").encode(errors="surrogateescape")
    except TextError as error:
        raise PemError(f"it is not text in one encoding: {error}") from None

    # A block in ASCII that was appended to UTF-16 is decoded as a description.
    if b"-----" in data and not data.endswith(text):
        raise PemError("only a part of it is UTF-16")

    # Each of the files that were joined to a bundle can have a byte-order mark.
    text = text.replace("\ufeff".encode(), b"").replace(b"\r", b"\n")
    return _COMMENT.sub(b"", b"\n" + text)
