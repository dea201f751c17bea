"""The file that declares users, and the commands that help with it."""

import os
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from raftudp.cli.access import access
from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.access.passwords import hashed_password, slow_hash
from raftudp.gateways.shared.access.users_file import read_users_file, warnings_about
from raftudp.limits import PASSWORD_BYTES_MAXIMUM, USER_NAME_BYTES_MAXIMUM, USERS_FILE_BYTES_MAXIMUM

APP = '[users.app]\nread = ["a/"]\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_from_windows_are_read(tmp_path: Path, encoding: str) -> None:
    """The line end of a password file is not part of the password, but spaces are."""
    text = f'{APP}password_file = "pw"\n[users."*.example.com"]\nallow = ["status"]\n'
    (tmp_path / "users").write_text(text, encoding, newline="\r\n")
    (tmp_path / "pw").write_text(" sécret \n", encoding, newline="\r\n")
    app, other = read_users_file(tmp_path / "users").values()
    assert app.password is not None and app.password.secret == " sécret ".encode()
    assert app.rights.read.prefixes == (b"a/",) and other.password is None
    assert "cret" not in repr(app)


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("", "write the line [users]"),
        ('[user.app]\npassword = "hunter2"', "a table [users.NAME]"),
        ("users:\n  app:\n    password: hunter2", "not TOML"),
        (f"{APP}password = hunter2", "line 3"),
        (f"{APP}password = 1234", "as a text in quotation marks"),
        (APP + APP, "twice"),
        (f"{APP}read = []", "twice"),
        ('[users]\napp = "hunter2"', "not a table"),
        (f'{APP}pasword = "hunter2"', "user 'app': there is no field 'pasword'. Did you mean pass"),
        ('[users.example.com]\nread = [""]', '[users."example.com"]'),
        ('[users.administrator]\nread = [""]', "--token-file"),
        ('[users."a\\n"]\nread = [""]', "invisible"),
        (f'[users.{"a" * (USER_NAME_BYTES_MAXIMUM + 1)}]\nread = [""]', "a name has"),
        (f'{APP}write = "a/"', "must be a list"),
        (f'{APP}write = ["a/*"]', "only the beginning of the keys: 'a/'"),
        (f'{APP}write = ["*"]', "For all keys, write the empty prefix"),
        (f'{APP}allow = ["administer"]', "Use call, ask"),
        (f'{APP}password = "hunter2"\npassword_file = "pw"', "only one of"),
        (f'{APP}password = ""', "one line"),
        (f'{APP}password = "hunter2\\nb"', "one line"),
        (f'{APP}password = "{"a" * (PASSWORD_BYTES_MAXIMUM + 1)}"', "one line"),
        (f'{APP}password = "$scrypt$hunter2"', "looks like a hash"),
        (f'{APP}password_hash = "hunter2"', "raftudp access hash"),
        (f'{APP}password_file = "missing"', "can't be read"),
        (f'{APP}password_file = "pipe"', "not a regular file"),
        (APP.ljust(USERS_FILE_BYTES_MAXIMUM + 1), "it has more than"),
    ],
    ids=lambda text: text[-24:],
)
def test_a_bad_file_is_explained(tmp_path: Path, text: str, advice: str) -> None:
    """The error never has the password."""
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "users").write_text(text)
    with pytest.raises(ConfigurationError) as error:
        read_users_file(tmp_path / "users")
    assert advice in str(error.value) and "hunter2" not in str(error.value)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ('read = ["a/"]', {"read": ["a/"]}),
        ('write = ["a/"]', {"write": ["a/"]}),
        ('read = [""]', {"read": [""]}),
        ('write = [""]', {"write": [""]}),
        ('allow = ["call"]', {"rights": ["call"]}),
        ('allow = ["ask"]', {"rights": ["ask"]}),
        ('allow = ["status"]', {"rights": ["status"]}),
        ('allow = ["why"]', {"rights": ["why"]}),
    ],
)
def test_a_user_with_one_right_has_exactly_that_right(
    tmp_path: Path, line: str, expected: dict[str, list[str]]
) -> None:
    (tmp_path / "users").write_text(f"[users.app]\n{line}")

    users = read_users_file(tmp_path / "users")

    assert users["app"].rights.fields() == {"read": [], "write": [], "rights": [], **expected}
    assert not warnings_about(users)


def test_a_user_without_a_field_of_rights_gets_a_warning(tmp_path: Path) -> None:
    """An empty list shows that the field was not forgotten."""
    text = '[users.app]\npassword = "hunter2"\n[users.host]\n[users.idle]\nread = []'
    (tmp_path / "users").write_text(text)

    result = CliRunner().invoke(access, ["check", str(tmp_path / "users")])

    app, host, idle = read_users_file(tmp_path / "users").values()
    assert app.rights == host.rights == idle.rights
    assert result.exit_code == 0
    assert "'app' has no rights" in result.stderr and "'host' has no rights" in result.stderr
    assert "idle" not in result.stderr


@pytest.mark.parametrize(
    ("prefixes", "shown"),
    [
        ('[""]', "all keys"),
        ('["a/", ""]', "all keys"),
        ('["a/", "b c"]', "a/ 'b c'"),
        ('["all keys"]', "'all keys'"),
        ("[]", "-"),
    ],
)
def test_the_empty_prefix_is_shown_as_all_keys(tmp_path: Path, prefixes: str, shown: str) -> None:
    (tmp_path / "users").write_text(f"[users.app]\nread = {prefixes}\nwrite = {prefixes}")

    output = CliRunner().invoke(access, ["check", str(tmp_path / "users")]).output

    _, row = output.splitlines()
    assert re.split("  +", row) == ["app", shown, shown, "-", "no"]


def test_the_commands_make_a_hash_and_check_a_file(tmp_path: Path) -> None:
    """Here the name and the password are as long as they can be."""
    name = "a" * USER_NAME_BYTES_MAXIMUM
    password = "b" * PASSWORD_BYTES_MAXIMUM
    made = CliRunner().invoke(access, ["hash"], input=f"{password}\r\n").output.strip()
    read = hashed_password(made)
    assert slow_hash(password.encode(), read.salt) == read.secret
    (tmp_path / "users").write_text(f'[users.{name}]\npassword_hash = "{made}"\nread = [""]')
    shown = CliRunner().invoke(access, ["check", str(tmp_path / "users")]).output
    assert shown.split()[5:] == [name, "all", "keys", "-", "-", "yes"]
    assert CliRunner().invoke(access, ["hash"], input="").exit_code == 2
    assert CliRunner().invoke(access, ["check", str(tmp_path)]).exit_code == 2
