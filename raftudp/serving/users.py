"""The declared users of a running server, and the signed texts that prove a login."""

from __future__ import annotations

import hmac
import re
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote

from raftudp.client.connection.key_file import ClientKeys
from raftudp.common.clock import boot_us
from raftudp.serving.access.tokens import hash_of
from raftudp.serving.access.users_file import User, read_users_file
from raftudp.serving.password_checks import PasswordChecks

_LOGIN: Final = re.compile(r"raftudp-login\.([\w.~%-]+)\.([0-9a-f]{64})", re.ASCII)
_PURPOSE: Final = b"raftudp logins of users"


class Users:
    """Without a file, there are none."""

    def __init__(self, path: Path | None, key_file: Path | None) -> None:
        """Raises ConfigurationError."""
        self._path = path
        self.by_name: dict[str, User] = {}
        self.files: Final[list[Path]] = []
        """The users file, and the password files that it names now."""
        self.checks: Final = PasswordChecks()
        self._cluster_keys = ClientKeys(None, None if path is None else key_file, boot_us())
        ring = self._cluster_keys.ring
        self._keys = [] if ring is None else ring.keys_for(_PURPOSE)
        self.read()

    def read(self) -> None:
        """Take the present users. After a ConfigurationError, the earlier ones stay."""
        if self._path is not None:
            self.by_name = read_users_file(self._path)
            users = self.by_name.values()
            self.files[:] = self._path, *(one.password_file for one in users if one.password_file)
            self.checks.keep_only({user.password for user in users})

    def has_password(self, name: str) -> bool:
        """Whether there is a user with this name who can log in."""
        return name in self.by_name and self.by_name[name].password is not None

    async def fingerprint(self, name: str) -> tuple[User, bytes] | None:
        """The user as it is now, with a secret that changes when its password does."""
        while (user := self.by_name.get(name)) is not None and user.password is not None:
            digest = await self.checks.digest_of(user.password)
            if self.by_name.get(name) is user:
                return user, hash_of(digest.hex())
        return None

    def logins(self, name: str, fingerprint: bytes, other_key: bytes) -> list[str]:
        """The texts that prove a login. New logins get the first one.

        Each is signed with a cluster key, so all servers accept it, and it is of no use for
        guessing the password. `other_key` is for a cluster without a key.
        """
        if (ring := self._cluster_keys.take_change(boot_us())) is not None:
            self._keys = ring.keys_for(_PURPOSE)
        start = f"raftudp-login.{quote(name, safe='')}."
        message = start.encode() + fingerprint
        return [
            start + hmac.digest(key, message, "sha256").hex() for key in self._keys or [other_key]
        ]


def name_in_login(text: str) -> str | None:
    """The name that a login claims to have; None if the text is something else."""
    match = _LOGIN.fullmatch(text)
    return None if match is None else unquote(match[1])
