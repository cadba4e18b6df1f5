"""Decides who needs a password, and checks passwords.

A protocol calls `check_encryption` and `check_initialized`, then `trusted_role`. If that returns None, it runs a
`PasswordAttempt`, or calls `check_password` if its clients send the password itself.

A user who cannot log in gets a mock verifier with a stable salt. The exchange then takes the same steps and ends with
the same error as for a wrong password. Only the log names the cause.
"""

import hmac
import logging
import math
import secrets
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Literal

from exdbsql.auth.limits import PendingConnections, RateLimit
from exdbsql.auth.peer import Peer
from exdbsql.auth.scram import ClientExchange, ServerExchange, proofs_in
from exdbsql.auth.tls import ServerCertificate
from exdbsql.schema import sqlstate as states
from exdbsql.schema.credentials.accounts import account_password, account_password_file, can_name_accounts
from exdbsql.schema.credentials.keyring import Keyring
from exdbsql.schema.credentials.passwords import ITERATIONS, SALT_BYTES, Verifier, make_verifier, parse_verifier
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.objects.access import INITIAL_ACCESS, SUPERUSER, Access
from exdbsql.schema.threads.locks import new_lock

log = logging.getLogger("exdbsql.auth")

FAILURES_PER_USER: Final = 10
"""The failures that one source may cause for one user name before it is limited to one every `USER_INTERVAL_S`."""
USER_INTERVAL_S: Final = 5.0
FAILURES_PER_SOURCE: Final = 100
SOURCE_INTERVAL_S: Final = 0.5
INITDB_ROLE: Final = "exdbsql_initdb"
_SHOWN_NAME_LENGTH: Final = 128
_LOCAL_HINT: Final = (
    "A role that has a password must give it. A role without one admits only the server's own account and root; give "
    'it one with ALTER ROLE ... PASSWORD. To replace a forgotten password, restart with auth = "trust" under [sql].'
)


def has_initdb_role(access: Access) -> bool:
    """Whether the scripts of a container are unfinished (:mod:`exdbsql.daemon.initdb`).

    The role counts only if it is a superuser and the first role that was ever created. Its name alone could otherwise
    get a database emptied that is in use.
    """
    role = access.roles.get(INITDB_ROLE)
    return role is not None and role.superuser and role.id == INITIAL_ACCESS.next_role_id


@dataclass(frozen=True, slots=True)
class AuthPolicy:
    """The login rules of a node.

    Attributes:
        method: who needs a password: all clients ("password") or none ("trust"). With "auto", only the server's own
            account and root need none, and only for a role that has none.
        initial_verifier: the superuser's verifier while the database stores none, and always on a confined site.
        certificate: enables TLS.
        require_ssl: whether clients that are not local must use TLS.
        timeout_s: the time from connecting to the end of the login.
        max_pending: the untrusted connections that may be logging in at once.
        mock_key: the secret from which the salts of unknown users are derived.
        use_stored_roles: whether a node that starts without a quorum admits the roles on its disk.
        is_open: whether "auto" treats every client like the server's own account.
    """

    method: Literal["auto", "password", "trust"] = "auto"
    initial_verifier: str | None = field(default=None, repr=False)
    certificate: ServerCertificate | None = None
    require_ssl: bool = False
    timeout_s: float = 10.0
    max_pending: int = 256
    mock_key: bytes = field(default_factory=secrets.token_bytes, repr=False)
    use_stored_roles: bool = True
    is_open: bool = False


class Authenticator:
    """Applies a policy to the current roles, which `access` returns. Its methods may be called from any thread.

    Attributes:
        is_initializing: whether the node has yet to prepare its database.
    """

    def __init__(
        self,
        policy: AuthPolicy,
        access: Callable[[], Access],
        clock: Callable[[], float] = time.monotonic,
        keyring: Keyring | None = None,
    ) -> None:
        self.policy = policy
        self.is_initializing = False
        self.pending = PendingConnections(policy.max_pending)
        self._access = access
        self._keyring = keyring or Keyring()
        self._lock = new_lock()
        self._user_failures = RateLimit(FAILURES_PER_USER, USER_INTERVAL_S, clock)
        self._source_failures = RateLimit(FAILURES_PER_SOURCE, SOURCE_INTERVAL_S, clock)
        self._logged_refusals = RateLimit(FAILURES_PER_USER, USER_INTERVAL_S, clock)
        self._account_verifier: Verifier | None = None
        if policy.method == "auto" and not can_name_accounts():
            self._account_verifier = parse_verifier(make_verifier(account_password()))
            log.warning(
                "this system cannot name the account of a local client, so a role without a password needs the one in %s",
                account_password_file(),
            )

    def trusts(self, peer: Peer) -> bool:
        """Whether a client may log in without a password, at least as a role that has none."""
        return self.policy.method == "trust" or (self.policy.method == "auto" and (peer.is_own or self.policy.is_open))

    def check_encryption(self, peer: Peer, user: str | None, *, is_encrypted: bool) -> None:
        """Raise OperationalError 28000 if the client must use TLS and does not."""
        if self.policy.require_ssl and not is_encrypted and not peer.is_local:
            raise self.refusal(peer, user, "the node accepts only TLS connections", "Connect with sslmode=verify-full.")

    def check_initialized(self, peer: Peer) -> None:
        """Raise OperationalError 57P03 unless the database is initialized or the client is local, as its scripts are."""
        if not peer.is_local and (self.is_initializing or has_initdb_role(self._access())):
            raise OperationalError(
                "the database is not initialized yet",
                sqlstate=states.CANNOT_CONNECT_NOW,
                retryable=True,
                hint="The server's log shows what it waits for, or which script has failed.",
            )

    def trusted_role(self, peer: Peer, user: str | None, *, has_password: bool = False) -> str | None:
        """The role of a client that needs no password, or None if it needs one.

        The method "trust" checks a role's password only if the client has one. The caller must have checked that the
        roles are current (:mod:`exdbsql.database.login_roles`), because of `_meant_role`.

        Raises:
            OperationalError: the client is trusted, but the role does not exist or may not log in (28000).
        """
        if not self.trusts(peer):
            return None
        name = self._meant_role(user)
        role = self._access().roles.get(name)
        if role is None:
            raise self.refusal(peer, name, f'role "{_shown(name)}" does not exist')
        if not role.login:
            raise self.refusal(peer, name, f'role "{_shown(name)}" is not permitted to log in')
        is_checked = self.policy.method != "trust" or (has_password and user in (None, "", name))
        return None if is_checked and self._has_password(name) else name

    def _meant_role(self, user: str | None) -> str:
        """While the superuser is the only role, every name that a trusted client gives means the superuser."""
        access = self._access()
        return user if user and (user in access.roles or access.has_created_roles) else SUPERUSER

    def _has_password(self, name: str) -> bool:
        """A password also counts if it has expired, or if this node cannot check it."""
        if name == SUPERUSER and (self._keyring.site is not None or self.policy.initial_verifier is not None):
            return self.policy.initial_verifier is not None
        return self._access().roles[name].verifier is not None

    def refusal(self, peer: Peer, user: str | None, message: str, hint: str | None = None) -> OperationalError:
        """Log a login that fails without a password check, and return its error."""
        with self._lock:
            if not self._logged_refusals.wait_s(peer.source):
                self._logged_refusals.record(peer.source)
                _log_failure(peer, user or SUPERUSER, message)
        return OperationalError(message, sqlstate=states.INVALID_AUTHORIZATION, hint=hint)

    def begin(self, peer: Peer, user: str | None) -> PasswordAttempt:
        """Begin a SCRAM exchange. Raises OperationalError 28000 after too many failures."""
        may_be_trusted = self.trusts(peer) or (peer.is_local and self._account_verifier is not None)
        name = self._meant_role(user) if may_be_trusted else user or SUPERUSER
        with self._lock:
            self._check_rate(peer, name)
        salt = hmac.digest(self.policy.mock_key, b"mock salt " + name.encode(errors="surrogatepass"), "sha256")
        mock = Verifier(salt[:SALT_BYTES], ITERATIONS, ((secrets.token_bytes(32), secrets.token_bytes(32)),))
        verifier = self._verifier(peer, name) or mock
        return PasswordAttempt(name, ServerExchange(verifier), partial(self._finish, peer, name, verifier))

    def check_password(self, peer: Peer, user: str | None, password: str) -> str:
        """Check a password that the client has sent, and return the role. It takes milliseconds of CPU time.

        Raises:
            OperationalError: as `PasswordAttempt.verify`.
        """
        attempt, client = self.begin(peer, user), ClientExchange(password)
        attempt.verify(client.prove(attempt.challenge(client.first())))
        return attempt.role

    def _verifier(self, peer: Peer, name: str) -> Verifier | None:
        access, site = self._access(), self._keyring.site
        if peer.is_local and name in access.roles and access.roles[name].login and not self._has_password(name):
            return self._account_verifier
        if name == SUPERUSER and (site is not None or access.roles[name].verifier is None):
            text = self.policy.initial_verifier
        else:
            text = self._keyring.open(access.verifier_for_login(name)) if access.site_of_login(name) == site else None
        return None if text is None else parse_verifier(text)

    def _wait_s(self, peer: Peer, name: str) -> float:
        return max(self._user_failures.wait_s((peer.source, _shown(name))), self._source_failures.wait_s(peer.source))

    def _check_rate(self, peer: Peer, name: str) -> None:
        if wait_s := self._wait_s(peer, name):
            raise OperationalError(
                f"too many failed logins from {peer.host}",
                sqlstate=states.INVALID_AUTHORIZATION,
                hint=f"Try again in {math.ceil(wait_s)} s.",
            )

    def _finish(self, peer: Peer, name: str, verifier: Verifier, is_valid: bool, guesses: int) -> None:
        """Check the rate and the verifier again: other attempts or ALTER ROLE may have run during the exchange."""
        current = self._verifier(peer, name)
        with self._lock:
            self._check_rate(peer, name)
            if is_valid and current == verifier:
                return
            for _ in range(guesses):
                self._user_failures.record((peer.source, _shown(name)))
                self._source_failures.record(peer.source)
            wait_s = self._wait_s(peer, name)
        cause = "the password is wrong" if current else self._why_no_verifier(name)
        _log_failure(peer, name, f"{cause}; attempts are refused for {math.ceil(wait_s)} s" if wait_s else cause)
        raise OperationalError(
            f'password authentication failed for user "{_shown(name)}"',
            sqlstate=states.INVALID_PASSWORD,
            hint=_LOCAL_HINT if peer.is_local and self.policy.method == "auto" else None,
        )

    def _why_no_verifier(self, name: str) -> str:
        role = self._access().roles.get(name)
        if role is None:
            return "the role does not exist"
        if not role.login:
            return "the role is not permitted to log in"
        if (site := self._access().site_of_login(name)) != self._keyring.site:
            return "the role is not a login of this site" if site is None else f"the role is a login of site {site}"
        if role.verifier is not None and self._keyring.open(role.verifier) is None:
            return "the password is sealed for another cluster secret or site key"
        return "the role has no password" if role.verifier is None else "the password has expired"


class PasswordAttempt:
    """One SCRAM exchange. The client is `role` once `verify` has returned."""

    def __init__(self, role: str, exchange: ServerExchange, finish: Callable[[bool, int], None]) -> None:
        self.role = role
        self._exchange = exchange
        self._finish = finish

    def challenge(self, client_first: str) -> str:
        """Return the server's first message. Raises ProtocolError if the client's is malformed."""
        return self._exchange.challenge(client_first)

    def verify(self, client_final: str) -> str:
        """Return the server's final message.

        Raises:
            OperationalError: the login failed (28P01), or too many logins have failed (28000).
        """
        server_final = self._exchange.verify(client_final)
        self._finish(server_final is not None, len(proofs_in(client_final)))
        assert server_final is not None
        return server_final


def _shown(name: str) -> str:
    """A user name of bounded length that cannot forge a line of the log."""
    return "".join(c if c.isprintable() and c != '"' else "?" for c in name[:_SHOWN_NAME_LENGTH])


def _log_failure(peer: Peer, name: str, cause: str) -> None:
    log.warning('login from %s failed for user "%s": %s', peer.host, _shown(name), cause)
