"""The users from a running gateway's users file, and their signed login tokens."""

import hmac
import re
from collections.abc import Callable
from math import inf
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from raftudp.client.connection.key_file import ClientKeys
from raftudp.common.clock import boot_us
from raftudp.core.store.login_record import LoginRecord
from raftudp.gateways.shared.access.passwords import Password
from raftudp.gateways.shared.access.tokens import hash_of
from raftudp.gateways.shared.access.users_file import User, read_users_file
from raftudp.gateways.shared.login_records import LoginRecords
from raftudp.gateways.shared.password_checks import PasswordChecks

_LOGIN: Final = re.compile(r"raftudp-login\.([\w.~%-]+)\.([0-9a-f]{64})", re.ASCII)
_PURPOSE: Final = b"raftudp logins of users"
REFRESH_S: Final = 5.0
"""Interval at which an active user's login record is read from the cluster, to learn which logins
other gateways have invalidated. For example, another gateway may have seen a brief change of the
users file that this gateway missed.
"""


class LoginKeys:
    """The keys that sign login tokens. They are derived from the cluster keys, so all gateways have
    the same ones. Without the keys, a login token is of no use for guessing the password.
    """

    def __init__(self, key_file: Path | None, other_key: Callable[[], bytes]) -> None:
        """Derive the signing keys from the cluster's key file. If the cluster has no key,
        `other_key` supplies the signing key. Raises ConfigurationError.
        """
        self._cluster_keys = ClientKeys(None, key_file, boot_us())
        ring = self._cluster_keys.ring
        self._keys = () if ring is None else tuple(ring.keys_for(_PURPOSE))
        self._other_key = other_key

    def present(self) -> tuple[bytes, ...]:
        """The present keys: one, or two during a change of the cluster key."""
        if (ring := self._cluster_keys.take_change(boot_us())) is not None:
            self._keys = tuple(ring.keys_for(_PURPOSE))
        return self._keys or (self._other_key(),)

    def logins(self, name: str, fingerprint: bytes) -> list[str]:
        """The valid login tokens of a user, one per signing key. New logins get the first one."""
        start = f"raftudp-login.{quote(name, safe='')}."
        message = start.encode() + fingerprint
        return [start + _mac(key, message) for key in self.present()]

    def password_ids(self, digest: bytes) -> list[str]:
        """Return the IDs that represent a password's hash in a login record, one per
        signing key.
        """
        message = b"password " + digest
        return [_id_of(key) + _mac(key, message)[:16] for key in self.present()]

    def ids(self) -> tuple[str, ...]:
        """The IDs of the current signing keys. Each password ID begins with the ID of its key, and
        a gateway can verify only the password IDs of keys that it has.
        """
        return tuple(map(_id_of, self.present()))


def _mac(key: bytes, message: bytes) -> str:
    return hmac.digest(key, message, "sha256").hex()


def _id_of(key: bytes) -> str:
    return _mac(key, b"key")[:8]


class _Fingerprint(NamedTuple):
    """A cached result of `Users.fingerprint`. It is valid until the users file, the user's login
    record or the signing keys change.
    """

    record: LoginRecord
    keys: tuple[bytes, ...]
    secret: bytes


class Users:
    """The users that the users file declares, and the state of their logins. Without a users file,
    there are no users.
    """

    def __init__(self, path: Path | None, keys: LoginKeys, records: LoginRecords) -> None:
        """Start without users, until `read` is called."""
        self._path = path
        self.by_name: dict[str, User] = {}
        self.files: Final[list[Path]] = []
        """The users file, and the password files that it names now."""
        self.checks: Final = PasswordChecks()
        self.keys: Final = keys
        self._records = records

        self._file_id = ""
        self._fingerprints: dict[str, _Fingerprint] = {}
        self._retired: dict[str, set[Password]] = {}
        """The passwords that were removed from the users file, by user name. Each is kept until the
        user's login record notes its removal.
        """
        self._is_compared = path is None
        """Whether the login records were checked for passwords that the users file no longer has.
        This is done after the start and after a restore.
        """

    def name_file(self, api: str) -> None:
        """Set the ID that identifies this users file in login records, from `api` and the file's
        path.
        """
        # Gateways with the same API and path are taken to have the same users.
        self._file_id = hash_of(f"{api} {self._path}")[:4].hex()

    def read(self) -> None:
        """Load the users from the users file. After a ConfigurationError, the earlier ones stay."""
        if self._path is None:
            return

        before = self.by_name
        self.by_name = read_users_file(self._path)
        self._fingerprints.clear()

        for name, user in before.items():
            if user.password is not None and user.password != self._password_of(name):
                self._retired.setdefault(name, set()).add(user.password)

        users = self.by_name.values()
        self.files[:] = self._path, *(one.password_file for one in users if one.password_file)
        old_and_new_users = (*users, *before.values())
        self.checks.keep_only({user.password for user in old_and_new_users})

    def _password_of(self, name: str) -> Password | None:
        return self.by_name[name].password if name in self.by_name else None

    def has_password(self, name: str) -> bool:
        """Whether there is a user with this name who can log in."""
        return self._password_of(name) is not None

    async def had_password(self, name: str) -> bool:
        """Whether this user has ever used a password, or had one removed from the users file."""
        await self._records.refresh(name, REFRESH_S)
        files = (file for _, file in self._records[name].counters)
        return name in self._retired or self._file_id in files

    async def fingerprint(self, name: str) -> tuple[User, bytes] | None:
        """Return the user with this name, and a secret that changes when the user's logins are
        invalidated. Returns None if there is no such user with a password.
        """
        while True:
            user = self.by_name.get(name)
            if user is None or user.password is None:
                return None

            known = self._fingerprints.get(name)
            if known and known.record is self._records[name] and known.keys == self.keys.present():
                self._records.refresh_later(name, REFRESH_S)
                return user, known.secret

            age_s = 0.0 if name in self._retired else inf
            await self._records.refresh(name, age_s)
            await self._end_retired(name)

            digest = await self.checks.digest_of(user.password)
            if self.by_name.get(name) is user:
                self._fingerprints[name] = self._use(name, digest)

    def _use(self, name: str, digest: bytes) -> _Fingerprint:
        ids = self.keys.password_ids(digest)
        endings = self._records[name].counter(ids) // 2
        self._count(name, ids, 2 * endings + 1)

        # Issued logins are signed with this secret, so another form would end them all.
        text = f"{digest.hex()}.{endings}" if endings else digest.hex()
        secret = hash_of(text)
        return _Fingerprint(self._records[name], self.keys.present(), secret)

    def _count(self, name: str, ids: list[str], counter: int) -> None:
        self._records.add(name, LoginRecord({(one, self._file_id): counter for one in ids}))

    async def _end_retired(self, name: str) -> None:
        while passwords := self._retired.get(name):
            password = next(iter(passwords))
            ids = self.keys.password_ids(await self.checks.digest_of(password))
            if password in passwords:  # another task may have been faster
                passwords.remove(password)
                # Logins may exist without a recorded use, as in the data of version 0.6.0.
                counter = self._records[name].counter(ids) or 1
                self._count(name, ids, counter + counter % 2)
        self._retired.pop(name, None)

    def compare_again(self) -> None:
        """Make the next `end_old_logins` compare all login records with the users file again."""
        # A restore may have brought records of passwords that the file does not have.
        self._is_compared = self._path is None

    async def end_old_logins(self) -> None:
        """Invalidate the logins made with passwords that the users file no longer has, by updating
        the login records. Raises ClientError.
        """
        for name in list(self._retired):
            await self._records.exchange(name)
            await self._end_retired(name)
        if not self._is_compared:
            # All records are taken now: later ones may be about a newer file than this gateway's.
            names = await self._records.read_all()
            records = [(name, self._records[name]) for name in names]
            for name, record in records:
                await self._end_absent(name, record)
            self._is_compared = True

    async def _end_absent(self, name: str, record: LoginRecord) -> None:
        used = {}
        for (password, file), counter in record.counters.items():
            is_in_use = file == self._file_id and counter % 2 == 1
            if is_in_use and password.startswith(self.keys.ids()):
                used[password] = counter

        present = self._password_of(name)
        if used and present is not None:
            digest = await self.checks.digest_of(present)
            for password in self.keys.password_ids(digest):
                used.pop(password, None)

        for password, counter in used.items():
            self._count(name, [password], counter + 1)


def name_in_login(text: str) -> str | None:
    """The unverified user name in a login token, or None if `text` is not a login token."""
    match = _LOGIN.fullmatch(text)
    return None if match is None else unquote(match[1])
