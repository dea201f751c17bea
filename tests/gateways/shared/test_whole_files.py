"""A file for TLS is used completely, or it is refused."""

import hashlib
from base64 import b64decode
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.access.users_file import read_users_file
from raftudp.gateways.shared.client_rules import read_revoked
from raftudp.gateways.shared.watched_files import WatchedFiles
from tests.gateways.shared.authority import Authority
from tests.gateways.shared.tls_peers import Caller, Gateway


def body(pem: bytes) -> bytes:
    return b"".join(pem.splitlines(keepends=True)[1:-1])


def utf_16(pem: bytes) -> bytes:
    return pem.decode().encode("utf-16")


Join = Callable[[bytes, bytes], bytes]
DAMAGED: dict[str, Join] = {
    "DER last": lambda a, b: a + b64decode(body(b)),
    "DER first": lambda a, b: b64decode(body(b)) + b"\n" + a,
    "DER twice": lambda a, b: b64decode(body(a)) + b64decode(body(b)),
    "UTF-16 last": lambda a, b: a + utf_16(b),
    "UTF-16 first": lambda a, b: utf_16(a) + b + b"\n" * (len(b) % 2),
    "only Base64": lambda a, b: a + body(b),
    "damaged first line": lambda a, b: a + b[1:],
    "cut in the first line": lambda a, b: a + b[:8],
    "cut in the label": lambda a, b: a + b[:14],
    "quoted, with spaces": lambda a, b: (
        a + b"> " + b.replace(b"-----", b"---- ").replace(b"\n", b" ")
    ),
    "one is indented": lambda a, b: a + b"  " + b.replace(b"\n", b"\n  "),
    "cut in the body": lambda a, b: a + b[:100],
    "another kind": lambda a, b: a + b"-----BEGIN PKCS7-----\n%s-----END PKCS7-----\n" % body(b),
}
COMPLETE: dict[str, Join] = {
    "byte-order marks": lambda a, b: b"\xef\xbb\xbf" + a + b"\n\xef\xbb\xbf" + b,
    "UTF-16": lambda a, b: utf_16(a) + utf_16(b),
    "CR": lambda a, b: (a + b).replace(b"\n", b"\r"),
    "no line end": lambda a, b: a.strip() + b,
    "indented": lambda a, b: b"  " + (a + b).replace(b"\n", b"\n  "),
    "descriptions": lambda a, b: b"0 s:M\xfcller\n-----\n" + a + b"ab" * 32 + b"\n" + b,
    "headings": lambda a, b: a + b"-----Example CA-----\n--- BEGIN new ---\n" + b + b"-- END --\n",
    "a long path": lambda a, b: a + b"/certificates" * 6 + b"/root.crt\n" + b,
    "indented comments": lambda a, b: a + b + b"  # " + a.replace(b"\n", b"\n  # "),
    "a request": lambda a, b: a + b + b.replace(b"CERTIFICATE", b"NEW CERTIFICATE REQUEST"),
    "a public key": lambda a, b: a + b + b.replace(b"CERTIFICATE", b"RSA PUBLIC KEY"),
    "parameters": lambda a, b: a + b + b.replace(b"CERTIFICATE", b"X9.42 DH PARAMETERS"),
    "comments": lambda a, b: a + b + b"# " + a.replace(b"\n", b"\n# "),
}


@pytest.mark.parametrize("join", DAMAGED.values(), ids=DAMAGED)
def test_a_file_with_an_unusable_part_is_refused(tmp_path: Path, join: Join) -> None:
    """That holds for lists, authorities, the gateway's chain and its key."""
    gateway = Gateway(tmp_path)
    with pytest.raises(ConfigurationError, match="can't be used as a revocation list"):
        gateway.revoke(join(gateway.new.revoke(), gateway.old.revoke()))
    for path in (gateway.bundle, *gateway.pair):
        before = path.read_bytes()
        path.write_bytes(join(before, gateway.new.file.read_bytes()))
        with pytest.raises(ConfigurationError, match=path.name):
            gateway.certificate.load()
        path.write_bytes(before)


@pytest.mark.parametrize("join", COMPLETE.values(), ids=COMPLETE)
def test_all_parts_are_used(tmp_path: Path, join: Join) -> None:
    """The second authority is trusted, and the second list applies."""
    gateway = Gateway(tmp_path)
    pair = gateway.new.issue("app")
    for path in (gateway.bundle, *gateway.pair):
        path.write_bytes(join(path.read_bytes(), gateway.new.file.read_bytes()))
    gateway.certificate.load()
    assert gateway.accepts(Caller(pair).connect(gateway))
    gateway.revoke(join(gateway.old.revoke(), gateway.new.revoke(pair[0])))
    assert not gateway.accepts(Caller(pair).connect(gateway))


def test_parts_without_effect_are_refused(tmp_path: Path) -> None:
    """A certificate among lists, a list among authorities, and a second key."""
    gateway = Gateway(tmp_path)
    certificate, key = gateway.old.issue("app")
    with pytest.raises(ConfigurationError, match="CERTIFICATE"):
        gateway.revoke(gateway.old.revoke() + certificate.read_bytes())
    for path, more, reason in (
        (gateway.bundle, gateway.old.revoke(certificate), "--client-crl-file"),
        (gateway.pair[1], key.read_bytes(), "2 keys"),
    ):
        path.write_bytes(path.read_bytes() + more)
        with pytest.raises(ConfigurationError, match=reason):
            gateway.certificate.load()


def test_a_shared_file_that_has_lost_its_lists_is_refused(tmp_path: Path) -> None:
    """Otherwise all revoked certificates would be valid again."""
    with pytest.raises(ConfigurationError, match="has no list"):
        read_revoked(Authority(tmp_path, "a").file, is_shared=True)


def test_one_file_for_authorities_and_lists(tmp_path: Path) -> None:
    """Both options name it. It is larger than the buffer of a pipe."""
    gateway = Gateway(tmp_path, client_crl_file=tmp_path / "bundle")
    pair = gateway.old.issue("app")
    gateway.bundle.write_bytes(gateway.old.file.read_bytes() * 200 + gateway.old.revoke(pair[0]))
    gateway.certificate.load()
    gateway.certificate.load_revoked(gateway.bundle)
    assert not gateway.accepts(Caller(pair).connect(gateway))


@pytest.mark.parametrize("read", [read_revoked, read_users_file])
def test_a_damaged_file_is_parsed_once(tmp_path: Path, read: Callable[[Path], object]) -> None:
    """It is used as soon as it is repaired."""
    valid = Authority(tmp_path, "a").revoke() if read is read_revoked else b"[users]\n"
    path = tmp_path / "file"
    path.write_bytes(valid)
    load = Mock(side_effect=lambda: read(path))
    files = WatchedFiles("file", [path], load, Mock())
    for count, contents in enumerate((valid[:-3], valid[:-4], valid), start=2):
        path.write_bytes(contents)
        for _ in range(5):
            files.check()
        assert (load.call_count, bool(files.error)) == (count, contents != valid)


def test_checks_do_not_read_a_large_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They still notice its replacement."""
    monkeypatch.delattr(hashlib, "file_digest")
    for name in "ab":
        (tmp_path / name).write_text(name * 2_000_000)
    load = Mock()
    files = WatchedFiles("file", [tmp_path / "a"], load, Mock())
    (tmp_path / "b").rename(tmp_path / "a")
    for _ in range(5):
        files.check()
    assert load.call_count == 2
