"""The manifest: a small file that says to which replica a data directory belongs, and which segment
of the log is the newest.

It is replaced as a whole: written under another name, synced, renamed. A segment is used only after
the manifest names it, so that a missing segment is noticed. All later formats must keep the form of
this file, so that an older program can report that it is too old.

The format is 1 + the feature level of the log. So a version that does not support the level refuses
to start, instead of taking entries that it does not know for damage.
"""

import json
import zlib
from typing import Final, NamedTuple

from raftudp.errors import ConfigurationError, DamageError
from raftudp.feature_level import LEVEL_SUPPORTED
from raftudp.formats.encoding.fields import is_name
from raftudp.limits import KIB, SEGMENT_NUMBER_MAXIMUM
from raftudp.system.disk.expected_files import Sample
from raftudp.system.disk.files import ASIDE_PREFIX, Files
from raftudp.system.disk.log_records import FORMAT

NAME: Final = "manifest"
ASIDE: Final = f"{ASIDE_PREFIX}manifest"
BYTES_MAXIMUM: Final = 4 * KIB


class Manifest(NamedTuple):
    """The content of the manifest."""

    server: str
    """The name of the replica to which the directory belongs."""
    newest_segment: int = 0
    """The number of the newest segment; 0 while the log is empty."""
    level: int = 0
    """The highest feature level that the log ever had."""


def write_manifest(files: Files, manifest: Manifest) -> Sample:
    """Replace the manifest, durably. This also makes all earlier renames durable. Returns a sample
    with the whole file.
    """
    data = _encode(manifest)
    file = files.create(ASIDE)
    try:
        file.write(0, data)
        file.sync()
    finally:
        file.close()
    files.rename(ASIDE, NAME)
    files.sync_names()
    return Sample(len(data), (0, data))


def read_manifest(files: Files) -> Manifest | None:
    """Read the manifest; None if there is none. Raises DamageError if it can't be read, and
    ConfigurationError if a newer version wrote it.
    """
    if NAME not in files.names():
        return None
    file = files.open(NAME)
    try:
        data = file.read(0, BYTES_MAXIMUM)
    finally:
        file.close()
    return _decode(data)


def _encode(manifest: Manifest) -> bytes:
    facts = {
        "format": FORMAT + manifest.level,
        "server": manifest.server,
        "newest_segment": manifest.newest_segment,
    }
    return (json.dumps({**facts, "check": _check(facts)}) + "\n").encode()


def _decode(data: bytes) -> Manifest:
    damage = DamageError(f"{NAME} is damaged")
    try:
        facts = json.loads(data)
        check = facts.pop("check")
        is_right = check == _check(facts)
        written = facts["format"]
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        raise damage from None

    if not is_right or type(written) is not int:
        raise damage
    if written > FORMAT + LEVEL_SUPPORTED:
        raise ConfigurationError(
            f"it has format {written}, and this version of raftudp reads formats up to"
            f" {FORMAT + LEVEL_SUPPORTED}; run the version that wrote it, or a later one"
        )

    server = facts.get("server")
    newest = facts.get("newest_segment")
    if not (
        written >= FORMAT
        and type(server) is str
        and is_name(server)
        and type(newest) is int
        and 0 <= newest <= SEGMENT_NUMBER_MAXIMUM
    ):
        raise damage
    return Manifest(server, newest, written - FORMAT)


def _check(facts: dict[str, object]) -> int:
    return zlib.crc32(json.dumps(facts, sort_keys=True).encode())
