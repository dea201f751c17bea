"""A text that a tool should have replaced by a secret is no password and no token."""

from pathlib import Path

import pytest

from raftudp.errors import ConfigurationError
from raftudp.gateways.shared.access.passwords import new_hash
from raftudp.gateways.shared.access.token_file import read_token_file
from raftudp.gateways.shared.access.users_file import read_users_file

PLACEHOLDERS = [
    "${RAFTUDP_ADMIN_TOKEN}",
    "${TOKEN}",
    "${TOKEN:-a-public-default}",
    "${{ secrets.TOKEN }}",
    "$(RAFTUDP_ADMIN_TOKEN)",
    "$RAFTUDP_ADMIN_TOKEN",
    "$RAFTUDP_ADMIN_TOKEN_2",
    "$S3PASSWORD",
    "$(openssl rand -hex 16)",
    "$(/usr/bin/openssl rand -base64 24 | tr -d =)",
    "$( cat token )",
    "$(</run/secrets/token)",
    "$(./new-token.sh)",
    "{{.Values.adminToken}}",
    "{{ vault_admin_token }}",
    "<your-token-goes-here>",
    "<your token>",
    "<path:secret/data/raftudp#token>",
    "ENC[AES256_GCM,data:Tr7o=,iv:1=,tag:k=,type:str]",
]
GENERATED = [
    "${k9!Zq}7&vB<2xLp#",
    "k9!Zq7&vB2x${Lp#w}",
    "$(k9!Zq7&vB2xLp#w)",
    "{k9!Zq7&vB2xLp#w4}",
    "<k9!Zq7&vB2xLp#w4>",
    "$k9Zq7vB2xLpw4Tn8c",
    "$UMMERHOLIDAYS2027",
    "$UMMER_HOLIDAYS_27!",
    "$Ummer_Holidays_Now",
    "MY$RAFTUDP_ADMIN_TOKEN",
    "ENC[k9!Zq7&vB2]xLp",
]


def users_file(folder: Path, field: str, value: str) -> Path:
    path = folder / "users"
    path.write_text(f"[users.app]\n{field} = '{value}'\n")
    return path


@pytest.mark.parametrize("text", PLACEHOLDERS)
@pytest.mark.parametrize("first_line", ["", "a" * 16], ids=["alone", "second"])
def test_a_placeholder_is_no_token(tmp_path: Path, first_line: str, text: str) -> None:
    (tmp_path / "token").write_text(f"{first_line}\n{text}\n")

    with pytest.raises(ConfigurationError, match="has a placeholder") as error:
        read_token_file(tmp_path / "token")
    assert text not in str(error.value)


@pytest.mark.parametrize("text", PLACEHOLDERS)
def test_a_placeholder_is_no_password(tmp_path: Path, text: str) -> None:
    (tmp_path / "password").write_text(f"{text}\n")

    for field, value in (("password", text), ("password_file", "password")):
        with pytest.raises(ConfigurationError, match=r"user 'app': .* a placeholder") as error:
            read_users_file(users_file(tmp_path, field, value))
        assert text not in str(error.value)


@pytest.mark.parametrize("text", GENERATED)
def test_a_generated_secret_may_have_the_same_characters(tmp_path: Path, text: str) -> None:
    (tmp_path / "token").write_text(text)
    assert read_token_file(tmp_path / "token") == [text]

    password = read_users_file(users_file(tmp_path, "password", text))["app"].password
    assert password is not None and password.secret == text.encode()


@pytest.mark.parametrize("text", ["$UMMER2027", "$(my pass) word"])
def test_a_chosen_password_may_begin_with_a_dollar_sign(tmp_path: Path, text: str) -> None:
    password = read_users_file(users_file(tmp_path, "password", text))["app"].password
    assert password is not None and password.secret == text.encode()


def test_a_password_that_looks_like_a_placeholder_works_as_a_hash(tmp_path: Path) -> None:
    path = users_file(tmp_path, "password_hash", new_hash("<my own words>"))
    assert read_users_file(path)["app"].password is not None
