"""`raftudp access`: empty prefixes, where `sign-in` sends a token, rotations and removals."""

from contextlib import nullcontext
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from raftudp.cli import access
from raftudp.common.connection import recorded
from raftudp.errors import OutcomeUnknown, StoreFull
from raftudp.formats.encoding.stored_tokens import TokenHash
from raftudp.gateways.shared.access import management
from raftudp.gateways.shared.access.management import remove_token
from raftudp.gateways.shared.access.tokens import record_key

ONE = "http://127.0.0.1:1"
TWO = "http://127.0.0.1:2"


def test_the_token_of_up_goes_only_to_its_gateway(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Of several, --url or RAFTUDP_SERVERS chooses one."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setattr(access, "request_link", lambda url, _: f"asked {url}")
    token = tmp_path / "token"
    token.write_text("a" * 16)

    def run(*options: str) -> str:
        result = CliRunner().invoke(access.access, ["sign-in", *options])
        assert result.exit_code == (0 if result.stdout else 2)
        return (result.stdout or result.stderr).strip()

    assert "--token-file FILE" in run()
    assert run("--token-file", str(token)) == "asked http://127.0.0.1:8080"
    with recorded("a=one:1", token, token, ONE, str(token)):
        assert run() == run("--token-file", str(token)) == f"asked {ONE}"
        assert "--token-file FILE" in run("--url", TWO)
        with recorded("a=two:1", token, token, TWO, str(token)):
            assert f"sign-in --url {TWO}" in run()
            assert run("--url", TWO) == f"asked {TWO}"
            monkeypatch.setenv("RAFTUDP_SERVERS", "two:1")
            assert run() == f"asked {TWO}"
        assert "--token-file FILE" in run()


def test_a_record_is_emptied_if_its_mark_has_no_room() -> None:
    """The token ends, and its name stays limited."""
    client = Mock(**{"update.side_effect": StoreFull("full")})
    with pytest.raises(StoreFull, match="no longer works"):
        remove_token(client, "app")
    client.put.assert_called_once_with(record_key("app"), b"")
    client.delete.assert_not_called()


@pytest.mark.parametrize("count", [1, 2])
def test_a_rotation_advises_to_remove_only_a_token_that_is_there(
    monkeypatch: pytest.MonkeyPatch, count: int
) -> None:
    """An expired one is gone. A shell must not expand the name."""
    rotated = ("token", (TokenHash(b""),) * count)
    monkeypatch.setattr(management, "rotate_token", Mock(return_value=rotated))
    monkeypatch.setattr(management, "hosts_with_all_rights", Mock(return_value=[]))
    monkeypatch.setattr(access, "Client", lambda *_, **__: nullcontext(Mock()))
    monkeypatch.setattr(access, "Output", Mock())  # as at a terminal

    result = CliRunner().invoke(access.access, ["rotate", "*", "--servers", "127.0.0.1:6000"])

    assert result.exit_code == 0
    assert ("raftudp access remove '*' --old" in result.stderr) == (count == 2)
    assert ("had expired" in result.stderr) == (count == 1)


def test_an_unanswered_change_may_still_be_made(monkeypatch: pytest.MonkeyPatch) -> None:
    """So the list of tokens does not prove that it has failed."""
    monkeypatch.setattr(management, "remove_token", Mock(side_effect=OutcomeUnknown("silent", "")))
    monkeypatch.setattr(access, "Client", lambda *_, **__: nullcontext(Mock()))
    result = CliRunner().invoke(access.access, ["remove", "app", "--servers", "127.0.0.1:6000"])
    assert result.exit_code != 0 and "may still be" in " ".join(result.stderr.split())


@pytest.fixture
def add_token(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """Records what `access add` would store."""
    add = Mock(return_value="token")
    monkeypatch.setattr(management, "add_token", add)
    monkeypatch.setattr(management, "hosts_with_all_rights", Mock(return_value=[]))
    monkeypatch.setattr(access, "Client", lambda *_, **__: nullcontext(Mock()))
    return add


ADD = ["add", "shop", "--servers", "127.0.0.1:6000"]


@pytest.mark.parametrize("field", ["read", "write"])
@pytest.mark.parametrize("others", [[], ["--read", "a/", "--write", "a/"]])
def test_an_empty_prefix_needs_yes(add_token: Mock, field: str, others: list[str]) -> None:
    words = [*ADD, *others, f"--{field}", ""]

    refused = CliRunner().invoke(access.access, words)
    assert refused.exit_code == 2 and "--yes" in refused.stderr and not refused.stdout
    add_token.assert_not_called()

    assert CliRunner().invoke(access.access, [*words, "--yes"]).stdout == "token\n"
    assert "" in add_token.call_args.args[2].fields()[field]


@pytest.mark.parametrize("option", ["--read=a/", "--write=a/", "--allow=status"])
def test_other_rights_need_no_yes(add_token: Mock, option: str) -> None:
    assert CliRunner().invoke(access.access, [*ADD, option]).exit_code == 0
    add_token.assert_called_once()
