"""One-time codes, and the signed cookies that browsers get for them."""

import asyncio
import hmac
import re
import secrets
import time
from collections.abc import Callable
from typing import Final, NamedTuple
from urllib.parse import quote, unquote

from raftudp.client.async_client import AsyncClient
from raftudp.core.store.login_record import LoginRecord
from raftudp.errors import ClientError
from raftudp.gateways.shared.access.tokens import NAME, hash_of
from raftudp.gateways.shared.authentication import SESSION_ENDED, Authenticator, ValidToken
from raftudp.gateways.shared.responses import HttpError
from raftudp.limits import CODE_PREFIX, HTTP_CODES_MAXIMUM

CODE_S: Final = 300
SESSION_S: Final = 12 * 3_600
SESSION_LEAD_S: Final = 300
"""Maximum number of seconds that are added to a new browser session's expiry time to make it
unique. The expiry time is also the session's ID, so it should be later than those of the same
user's or token's earlier sessions. The limit is ignored where needed to stay above the IDs of
signed-out sessions.
"""
SIGN_OUT_AGE_S: Final = 1.0
"""Age of the cached list of signed-out sessions beyond which a request with a cookie waits for it
to be read again. If the cluster does not answer in time, the old list is used.
"""
STORE_TIMEOUT_S: Final = 2.0
"""How long the gateway waits for the cluster when it stores or reads a sign-in code, or checks the
cookie of a sign-out. If a code is not stored in time, the gateway issues another one, which it
keeps only in its own memory.
"""
_SIGNED: Final = re.compile(r"([A-Za-z0-9._~%-]+):([0-9]{1,12}):[0-9a-f]{64}")
_COOKIE: Final = "cookie"
_CODE_INVALID: Final = (
    "the code was used already, or has expired. For a new link, run: raftudp access sign-in"
)


class _Issued(NamedTuple):
    """A one-time sign-in code that this gateway has issued."""

    name: str
    expires_s: float
    signed: str | None
    """The signed text that names the user or token which the code signs in. None if that text is in
    the cluster's store instead.
    """


class SignIn:
    """Issues and checks one-time sign-in codes and session cookies. Both become invalid with the
    token or password for which they were issued.
    """

    def __init__(self, client: AsyncClient, authenticator: Authenticator) -> None:
        self._client = client
        self._authenticator = authenticator
        self._issued: dict[bytes, _Issued] = {}
        """The sign-in codes that this gateway has issued and not redeemed, by the store key that is
        derived from the code's hash. `new_code` drops the expired ones.
        """
        self._latest_session: dict[str, int] = {}
        """The ID (which is the expiry time) of the latest browser session, by user or token name.
        An entry is needed only while a new session could get the same ID.
        """

    async def new_code(self, identity: ValidToken) -> str:
        """Issue a one-time sign-in code, and store it in the cluster for the other gateways. If
        storing fails, the returned code works only at this gateway. Raises HttpError if the caller
        has too many unused codes.
        """
        now_s = time.time()
        self._issued = {key: one for key, one in self._issued.items() if one.expires_s > now_s}
        if sum(one.name == identity.name for one in self._issued.values()) >= HTTP_CODES_MAXIMUM:
            raise HttpError(
                429, f"the token has {HTTP_CODES_MAXIMUM} unused codes: wait until they expire"
            )

        code = secrets.token_hex(16)
        key = _key_of(code)
        self._issued[key] = _Issued(identity.name, now_s + CODE_S, None)

        try:
            signed = self._sign(identity, key.decode(), CODE_S)
            await self._client.put(key, signed, ttl=CODE_S, timeout=STORE_TIMEOUT_S)
        except ClientError:
            self._issued.pop(key, None)
            code = secrets.token_hex(16)  # the first one may still be stored, and would work twice
            self.accept_code(code, identity, CODE_S)
        return code

    def accept_code(self, code: str, identity: ValidToken, valid_s: int) -> None:
        """Register `code` as a one-time sign-in for `identity`, valid for `valid_s` at this gateway
        only.
        """
        key = _key_of(code)
        signed = self._sign(identity, key.decode(), valid_s)
        self._issued[key] = _Issued(identity.name, time.time() + valid_s, signed)

    async def redeem(self, code: str) -> ValidToken:
        """Consume a sign-in code, and return the identity that it signs in. Raises HttpError if the
        code is invalid or can't be checked.
        """
        key = _key_of(code)
        issued = self._issued.pop(key, None)
        signed = issued.signed if issued and issued.signed else await self._take_stored(key)
        if signed is None:
            raise HttpError(401, _CODE_INVALID)
        return await self._verify(signed, key.decode(), _CODE_INVALID)

    async def _take_stored(self, key: bytes) -> str | None:
        """Delete a sign-in code from the store, and return its signed text, or None if the code is
        absent.
        """
        # Of several requests with one code, only one deletes its key. The others get None.
        try:
            item = await self._client.get(key, timeout=STORE_TIMEOUT_S)
            if item is None or not await self._client.delete(key):
                return None
        except ClientError as error:
            raise HttpError(
                503,
                "the code can't be checked, because the cluster does not answer. Sign in with the"
                " administrator's token, or get a new link from this gateway: raftudp access"
                " sign-in",
            ) from error
        return item.value.decode(errors="replace")

    async def new_cookie(self, identity: ValidToken) -> str:
        """Create a session cookie's value, which all gateways with the same token file accept.

        The session's expiry time is also its ID, because that is the format of the cookies that
        browsers hold, and of the sign-outs in stored login records.
        """
        identity = await self._authenticator.for_login(identity)
        name = identity.name
        end_s = int(time.time()) + SESSION_S
        self._latest_session = {
            other: latest for other, latest in self._latest_session.items() if latest >= end_s
        }
        unused = min(self._latest_session.get(name, 0) + 1, end_s + SESSION_LEAD_S)
        ended = max(self._authenticator.login_records[name].signed_out, default=0)
        session = self._latest_session[name] = max(end_s, unused, ended + 1)
        return self._signed(name, identity.sha256, _COOKIE, session)

    @property
    def cookie_suffix(self) -> str:
        """The suffix of the cookie's name. It is the same for all gateways with the same token
        file.
        """
        key = self._authenticator.administrator.sha256
        return hmac.digest(key, b"name of the cookie", "sha256").hex()[:8]

    async def identify(self, cookie: str) -> ValidToken:
        """Return the identity that a session cookie proves. Raises HttpError if the cookie is
        invalid, expired or signed out.
        """
        identity = await self._verify(cookie, _COOKIE, SESSION_ENDED)
        identity = identity._replace(session=_session_of(cookie))
        await self._authenticator.login_records.refresh(identity.name, SIGN_OUT_AGE_S)
        self._authenticator.require_session(identity)
        return identity

    async def sign_out(self, cookie: str) -> bool:
        """End a cookie's session at this gateway, and at the others once the cluster has stored the
        sign-out. Returns False if the cookie can't be checked.
        """
        try:
            name, matches = self._claim(cookie, _COOKIE, SESSION_ENDED)
            await asyncio.wait_for(self._authenticator.find_to_end(name, matches), STORE_TIMEOUT_S)
        except HttpError as error:
            return error.status == 401
        except TimeoutError:
            return False
        records = self._authenticator.login_records
        records.add(name, LoginRecord(signed_out=(_session_of(cookie),)))
        await records.refresh(name)
        return True

    def _sign(self, identity: ValidToken, purpose: str, valid_s: int) -> str:
        return self._signed(identity.name, identity.sha256, purpose, int(time.time()) + valid_s)

    def _signed(self, name: str, sha256: bytes, purpose: str, expires_s: int) -> str:
        """Return the text `NAME:EXPIRY:SIGNATURE` for a code or a cookie. The signature also covers
        `purpose` and the credential's hash, `sha256`.
        """
        # The key is not in the cluster, so the hashes in a backup are not enough to sign.
        key = self._authenticator.administrator.sha256
        message = f"{purpose}:{name}:{expires_s}:{sha256.hex()}".encode()
        signature = hmac.digest(key, message, "sha256").hex()
        return f"{quote(name, safe='')}:{expires_s}:{signature}"

    async def _verify(self, signed: str, purpose: str, refusal: str) -> ValidToken:
        return await self._authenticator.find(*self._claim(signed, purpose, refusal))

    def _claim(
        self, signed: str, purpose: str, refusal: str
    ) -> tuple[str, Callable[[bytes], bool]]:
        """Parse a signed code or cookie. Returns the name in it, and a function that verifies the
        signature with a given token hash. Raises HttpError if the text is malformed or has expired.
        """
        match = _SIGNED.fullmatch(signed)
        if match is None:
            raise HttpError(401, refusal)

        name = unquote(match[1])
        expires_s = int(match[2])
        if expires_s <= time.time():
            raise HttpError(401, refusal)
        if not (NAME.fullmatch(name) or name in self._authenticator.users.by_name):
            raise HttpError(401, refusal)

        def matches(sha256: bytes) -> bool:
            return hmac.compare_digest(signed, self._signed(name, sha256, purpose, expires_s))

        return name, matches


def _session_of(cookie: str) -> int:
    return int(cookie.split(":")[1])


def _key_of(code: str) -> bytes:
    return CODE_PREFIX + hash_of(code).hex().encode()
