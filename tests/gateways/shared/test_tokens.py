"""How tokens are added, rotated and removed, and the limits of rights and passwords."""

import json
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from raftudp.errors import ConfigurationError, NotDone
from raftudp.formats.encoding.stored_tokens import TokenHash
from raftudp.gateways.shared.access import management
from raftudp.gateways.shared.access.management import (
    Expiry,
    add_token,
    list_tokens,
    remove_one_token,
    remove_token,
    rights_from,
    rotate_token,
)
from raftudp.gateways.shared.access.passwords import slow_hash
from raftudp.gateways.shared.access.rights import ALL_RIGHTS, Right
from raftudp.gateways.shared.access.token_file import create_token_file, read_token_file
from raftudp.gateways.shared.access.tokens import hash_of, record_key
from raftudp.gateways.shared.access.users_file import read_users_file
from raftudp.limits import (
    KEY_BYTES_MAXIMUM,
    PASSWORD_BYTES_MAXIMUM,
    TOKEN_MARK_PREFIX,
    TOKEN_PREFIXES_MAXIMUM,
    USER_NAME_BYTES_MAXIMUM,
)
from tests.gateways.http.world import GatewayWorld, Served

RIGHTS = rights_from(["a"], ["b"], [Right.ASK])


@pytest.fixture
def client(world: GatewayWorld, http: Served) -> Any:
    """A blocking client of the store in memory."""

    class Blocking:
        def __getattr__(self, name: str) -> Any:
            method = getattr(http.client, name)
            return lambda *arguments, **options: world.run(method(*arguments, **options))

    return Blocking()


def hashes(client: Any) -> list[bytes]:
    return [one.sha256 for one in list_tokens(client)["app"].hashes]


def test_a_name_is_added_and_removed_once(client: Any) -> None:
    """Its mark stays, so that a certificate with this name gets no default rights."""
    token = add_token(client, "app", RIGHTS)
    with pytest.raises(NotDone, match="exists already"):
        add_token(client, "app", RIGHTS)
    assert hashes(client) == [hash_of(token)]
    remove_token(client, "app")
    assert not list_tokens(client) and client.get(TOKEN_MARK_PREFIX + b"app") is not None
    for change in (remove_token, rotate_token):
        with pytest.raises(NotDone, match="there is no token"):
            change(client, "app")


@pytest.mark.parametrize("is_old", [True, False])
def test_a_rotation_has_two_tokens_and_leaves_one(client: Any, is_old: bool) -> None:
    """An expired token does not count."""
    add_token(client, "app", RIGHTS, expires_s=1)
    old, new = (hash_of(rotate_token(client, "app", Expiry.NEVER)[0]) for _ in range(2))
    with pytest.raises(NotDone, match="two tokens already"):
        rotate_token(client, "app")
    assert hashes(client) == [old, new]
    remove_one_token(client, "app", is_old=is_old)
    with pytest.raises(NotDone, match=r"only one token.*\nraftudp access list$"):
        remove_one_token(client, "app", is_old=is_old)
    assert hashes(client) == [new if is_old else old]


@pytest.mark.parametrize("is_old", [False, True])
@pytest.mark.parametrize("is_other_expired", [False, True])
def test_an_expired_older_token(client: Any, is_old: bool, is_other_expired: bool) -> None:
    """The newer one is kept only while it works."""
    add_token(client, "app", RIGHTS, 4_000_000_000)
    rotate_token(client, "app", 4_050_000_000 if is_other_expired else 4_200_000_000)

    with patch.object(management.time, "time", return_value=4_100_000_000):
        if is_old or is_other_expired:
            remove_one_token(client, "app", is_old=is_old)
        else:
            with pytest.raises(NotDone, match=r"only the newer.*\nraftudp access rotate app$"):
                remove_one_token(client, "app", is_old=is_old)

    assert len(list_tokens(client)["app"].hashes) == (1 if is_old or is_other_expired else 2)


def test_the_only_token_that_works_is_not_removed_as_the_old_one(client: Any) -> None:
    """The command that the refusal prints makes the removal possible."""
    add_token(client, "*", RIGHTS)
    rotate_token(client, "*", expires_s=1)
    with pytest.raises(NotDone, match=r"has expired.*\nraftudp access rotate '\*' --expires"):
        remove_one_token(client, "*", is_old=True)

    token, _ = rotate_token(client, "*", 4_100_000_000)
    remove_one_token(client, "*", is_old=True)
    assert [one.sha256 for one in list_tokens(client)["*"].hashes] == [hash_of(token)]


@pytest.mark.parametrize("days_later", [30, 100])
def test_a_rotation_passes_on_the_lifetime(
    client: Any, monkeypatch: pytest.MonkeyPatch, days_later: int
) -> None:
    """Also from a token that has expired, and again from its successor."""
    day_s = 86_400
    now_s = 2_000_000_000
    monkeypatch.setattr("time.time", lambda: now_s)
    add_token(client, "app", RIGHTS, now_s + 90 * day_s)

    for _ in range(2):
        now_s += days_later * day_s
        rotate_token(client, "app")
        stored = list_tokens(client)["app"].hashes
        assert stored[-1].expires_s == now_s + 90 * day_s
        if len(stored) == 2:
            remove_one_token(client, "app", is_old=True)


def test_an_unknown_lifetime_is_not_guessed(client: Any) -> None:
    """The record is as 0.11.13 writes it."""
    tokens = [{"sha256": "00", "expires_s": 4_000_000_000}]
    record = {"format": 1, "read": ["a"], "write": [], "rights": [], "tokens": tokens}
    client.put(record_key("app"), json.dumps(record))

    with pytest.raises(NotDone, match="rotate app --expires"):
        rotate_token(client, "app")
    assert hashes(client) == [b"\0"]

    rotate_token(client, "app", 4_100_000_000)
    ends = [one.expires_s for one in list_tokens(client)["app"].hashes]
    assert ends == [4_000_000_000, 4_100_000_000]


def test_a_damaged_record_is_not_rotated(client: Any) -> None:
    """It is still listed, so that it can be removed."""
    client.put(record_key("app"), b"{")
    with pytest.raises(NotDone, match="damaged"):
        rotate_token(client, "app")
    assert list_tokens(client) == {"app": None}


def test_a_token_ends_at_its_second() -> None:
    """One without an end never does."""
    ending = TokenHash(b"", 60)
    lasting = TokenHash(b"")
    assert ending.has_expired(60) and not ending.has_expired(59.9) and not lasting.has_expired(60)
    assert (ending.expires, lasting.expires) == ("1970-01-01T00:01:00Z", None)


def test_prefixes_have_limits() -> None:
    """Those for reading and for writing count together."""
    most = ["a" * KEY_BYTES_MAXIMUM] * TOKEN_PREFIXES_MAXIMUM
    assert len(rights_from(most, [], []).read.prefixes) == len(most)
    for read, error in ((most, "prefixes"), ([f"{most[0]}a"], "bytes"), (["a/*"], "keys: 'a/'$")):
        with pytest.raises(ConfigurationError, match=error):
            rights_from(read, ["b"], [])


def test_rights_include_others_only_in_all_three_parts() -> None:
    """All keys of users are less than the administrator's keys."""
    assert RIGHTS.includes(RIGHTS) and RIGHTS.includes(rights_from(["a/"], ["b/"], [Right.ASK]))
    for more in ((["b"], [], []), ([], ["a"], []), ([], [], [Right.CALL])):
        assert not RIGHTS.includes(rights_from(*more))
    assert not rights_from([""], [""], Right).includes(ALL_RIGHTS)


def test_a_token_file_is_private_and_keeps_its_token(tmp_path: Path) -> None:
    """Comments and empty lines are no tokens."""
    path = tmp_path / "token"
    create_token_file(path)
    (token,) = read_token_file(path)
    assert path.stat().st_mode & 0o777 == 0o600
    path.write_text(f"#{token}\n\n{token}\n")
    create_token_file(path)
    assert read_token_file(path) == [token]
    path.write_text(f"{token}\n" * 2)
    assert read_token_file(path) == [token] * 2


@pytest.mark.parametrize("data", [None, b"", b"a" * 15, (b"a" * 16 + b"\n") * 3])
def test_a_bad_token_file_is_explained(tmp_path: Path, data: bytes | None) -> None:
    """It is missing or empty, or has a short token, or three."""
    if data is not None:
        (tmp_path / "token").write_bytes(data)
    with pytest.raises(ConfigurationError, match="No such file" if data is None else "two lines"):
        read_token_file(tmp_path / "token")


def test_the_hash_of_a_password_never_changes() -> None:
    """Users files have such hashes. This is the third test vector of RFC 7914."""
    digest = slow_hash(b"pleaseletmein", b"SodiumChloride")
    assert digest.hex() == "7023bdcb3afd7348461c06cd81fd38ebfda8fbba904f8e3ea9b543f6545da1f2"


def test_the_shortest_and_longest_names_and_passwords_are_valid(tmp_path: Path) -> None:
    """An empty name is not, nor one with a space at its end or an invisible character."""

    def names(name: str, password: str = "p") -> list[str]:
        (tmp_path / "users").write_text(f'[users."{name}"]\nread = [""]\npassword = "{password}"')
        return list(read_users_file(tmp_path / "users"))

    longest = "a" * USER_NAME_BYTES_MAXIMUM
    assert names("a") + names(longest, "p" * PASSWORD_BYTES_MAXIMUM) == ["a", longest]
    for name in ("", "a ", r"a\tb"):
        with pytest.raises(ConfigurationError, match="a name has"):
            names(name)
