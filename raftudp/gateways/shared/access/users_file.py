"""Reads the file that declares users. No error contains a password."""

import re
import tomllib
from collections.abc import Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final, NamedTuple

from raftudp.common.user_files import read_limited
from raftudp.common.user_text import decode
from raftudp.errors import ConfigurationError, TextError
from raftudp.gateways.shared.access.management import rights_from
from raftudp.gateways.shared.access.passwords import Password, hashed_password, plain_password
from raftudp.gateways.shared.access.rights import GRANTABLE, KeySet, Right, Rights
from raftudp.gateways.shared.access.tokens import ADMINISTRATOR
from raftudp.gateways.shared.watched_files import InvalidContents
from raftudp.limits import USER_NAME_BYTES_MAXIMUM, USERS_FILE_BYTES_MAXIMUM

_PASSWORD_FIELDS: Final = ("password", "password_file", "password_hash")
_RIGHTS_FIELDS: Final = ("read", "write", "allow")
_FIELDS: Final = (*_PASSWORD_FIELDS, *_RIGHTS_FIELDS)
_EXAMPLE: Final = 'For example:\n[users.app]\npassword_file = "app-password"\nread = ["app/"]'
_TWICE: Final = re.compile(r"Cannot (declare|overwrite)|Duplicate")


class User(NamedTuple):
    """A user, as one table of the users file declares it."""

    rights: Rights
    password: Password | None
    """The user's password. None if the user has only a client certificate."""
    password_file: Path | None
    declares_rights: bool
    """Whether the table has `read`, `write` or `allow`. If not, they may have been forgotten."""


def read_users_file(path: Path) -> dict[str, User]:
    """Read the users file, and return its users by name. Raises ConfigurationError."""
    text = _text_of(path, "the users file")
    invalid = f"the users file {path} is not valid"
    try:
        tables = _tables(text)
    except ConfigurationError as error:
        raise InvalidContents(f"{invalid}: {error}") from None
    try:
        return {name: _user(name, fields, path.parent) for name, fields in tables.items()}
    except ConfigurationError as error:  # the fault may be in a password file not yet watched
        raise ConfigurationError(f"{invalid}: {error}") from None


def warnings_about(users: Mapping[str, User]) -> dict[str, str]:
    """Return a warning for each user without a field of rights, by name."""
    return {
        name: f'The user {name!r} has no rights. Add prefixes, as in read = ["app/"]. For all keys,'
        ' write read = [""] and write = [""]. To allow nothing, write read = [].'
        for name, user in users.items()
        if not user.declares_rights
    }


def _text_of(path: Path, what: str) -> str:
    try:
        if path.exists() and not path.is_file():  # to open a pipe again would block the gateway
            raise ConfigurationError(f"{what} {path} is not a regular file")
        return decode(read_limited(path, USERS_FILE_BYTES_MAXIMUM))
    except OSError as error:
        raise ConfigurationError(f"{what} {path} can't be read ({error.strerror})") from None
    except TextError:
        raise ConfigurationError(f"{what} {path} is not text: save it as UTF-8") from None


def _tables(text: str) -> dict[str, Any]:
    try:
        document = tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        if _TWICE.match(str(error)):
            raise ConfigurationError(f"it has a user or a field twice: {error}") from None
        raise ConfigurationError(
            f"it is not TOML: {error}. Texts need quotation marks, and so do names with other"
            f" characters than letters, digits, '-' and '_'. {_EXAMPLE}"
        ) from None

    # An empty file is not valid, because `COMMAND > users.toml` begins with one.
    has_only_comments = not document and bool(text.strip())
    if has_only_comments:
        return {}

    match document:
        case {"users": dict(tables), **others} if not others:
            return tables
        case _:
            raise ConfigurationError(
                "it must have a table [users.NAME] for each user, and nothing else. Without any"
                f" user, write the line [users]. {_EXAMPLE}"
            )


def _user(name: str, fields: object, folder: Path) -> User:
    try:
        _check_name(name)
        if not isinstance(fields, dict):
            raise ConfigurationError(f"it is not a table. {_EXAMPLE}")  # noqa: TRY301  # gets a name
        _check_fields(name, fields)
        declares_rights = any(field in fields for field in _RIGHTS_FIELDS)
        return User(_rights(fields), *_password(name, fields, folder), declares_rights)
    except ConfigurationError as error:
        raise ConfigurationError(f"user {name!r}: {error}") from None


def _check_name(name: str) -> None:
    if name == ADMINISTRATOR:
        raise ConfigurationError(
            "the token in --token-file has this name. Use another, such as root"
        )
    is_visible = name.isprintable() and name == name.strip()
    if not (is_visible and 0 < len(name.encode()) <= USER_NAME_BYTES_MAXIMUM):
        raise ConfigurationError(
            f"a name has 1 to {USER_NAME_BYTES_MAXIMUM} bytes, no invisible characters, and no"
            " spaces at its ends"
        )


def _check_fields(name: str, fields: Mapping[str, object]) -> None:
    for field, value in fields.items():
        if field in _FIELDS:
            continue
        if isinstance(value, dict):
            raise ConfigurationError(
                f'a name with dots needs quotation marks, as in [users."{name}.{field}"]'
            )
        similar = get_close_matches(field.lower(), _FIELDS, 1)
        advice = f"Did you mean {similar[0]}?" if similar else f"Use {', '.join(_FIELDS)}"
        raise ConfigurationError(f"there is no field {field!r}. {advice}")


def _rights(fields: Mapping[str, object]) -> Rights:
    read, write, allow = (_texts(fields, field) for field in _RIGHTS_FIELDS)
    if unknown := sorted(set(allow) - set(GRANTABLE)):
        raise ConfigurationError(f"allow has {unknown[0]!r}. Use {', '.join(GRANTABLE)}")

    if not (read or write or allow):
        return Rights(KeySet(()), KeySet(()), frozenset())
    return rights_from(read, write, map(Right, allow))


def _texts(fields: Mapping[str, object], field: str) -> list[str]:
    value = fields.get(field, [])
    if not isinstance(value, list) or not all(isinstance(each, str) for each in value):
        raise ConfigurationError(f'{field} must be a list of texts, as in {field} = ["a", "b"]')
    return value


def _password(
    name: str, fields: Mapping[str, object], folder: Path
) -> tuple[Password | None, Path | None]:
    match [(field, fields[field]) for field in _PASSWORD_FIELDS if field in fields]:
        case []:
            return None, None
        case [("password", str(text))]:
            return plain_password(name, text), None
        case [("password_hash", str(text))]:
            return hashed_password(text), None
        case [("password_file", str(text))] if text.isprintable():
            path = folder / text
            return plain_password(name, _text_of(path, "the password file").rstrip("\r\n")), path
        case _:
            raise ConfigurationError(
                f"give only one of {', '.join(_PASSWORD_FIELDS)}, as a text in quotation marks"
            )
