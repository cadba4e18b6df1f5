"""Decides whether an HTTP request is answered, and as which role."""

import ipaddress
from base64 import b64decode
from collections.abc import Iterable
from typing import Final

from aiohttp import web

from exdbsql.auth.authenticator import Authenticator
from exdbsql.auth.peer import Peer
from exdbsql.common.address import parse_address
from exdbsql.database import login_roles
from exdbsql.database.database import Database
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, InterfaceError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.oids import RESERVED_DATABASES
from exdbsql.schema.model.objects.access import SUPERUSER, ObjectKey

_CHALLENGE: Final = {"WWW-Authenticate": 'Basic realm="exdbsql", charset="UTF-8"'}


class AccessRules:
    """Applies the login rules of the SQL port to HTTP Basic authentication. A refusal is raised as an HTTP response."""

    def __init__(
        self, database: Database, authenticator: Authenticator, hosts: Iterable[str], allow_cleartext_passwords: bool
    ) -> None:
        self._database = database
        self._authenticator = authenticator
        self._hosts = {"localhost", *map(_canonical, hosts)}
        self._allow_cleartext_passwords = allow_cleartext_passwords

    def is_own_host(self, header: str | None) -> bool:
        """Whether a Host header cannot be a name that a foreign site has pointed at this port (DNS rebinding).

        An IP address cannot be rebound. Only HTTP/1.0 health checkers omit the header; browsers never do.
        """
        if header is None:
            return True
        try:
            host = _canonical(parse_address(header, default_port=80).host)
            if host not in self._hosts:
                ipaddress.ip_address(host)
        except InterfaceError, ValueError:
            return False
        return True

    @property
    def is_initializing(self) -> bool:
        """Whether the node has yet to prepare its database."""
        return self._authenticator.is_initializing

    def log_in(self, peer: Peer, authorization: str | None, *, is_encrypted: bool) -> str:
        """Return the role of a request. Checking a password takes milliseconds of CPU time."""
        authenticator = self._authenticator
        if not is_encrypted and not peer.is_local:
            self._check_cleartext(peer)
        user, password = (None, "") if authorization is None else _credentials(authorization)
        self._check_roles(user)
        try:
            role = authenticator.trusted_role(peer, user, has_password=bool(password))
        except Error as error:
            raise _unauthorized(error.message) from None
        if role is not None:
            return role
        if authorization is None:
            raise _unauthorized("a user name and a password are required")
        try:
            return authenticator.check_password(peer, user, password)
        except Error as error:
            if error.sqlstate == states.INVALID_AUTHORIZATION:
                raise web.HTTPTooManyRequests(text=f"{error.message}\n{error.hint}\n") from None
            raise _unauthorized(error.message) from None

    def _check_roles(self, user: str | None) -> None:
        """Refuse a login that the node cannot check. A request does not wait for a node to join: workers are few."""
        database = self._database
        if not login_roles.has_roles(database, user, allows_stored=self._authenticator.policy.use_stored_roles):
            error = login_roles.roles_unavailable()
            raise web.HTTPServiceUnavailable(text=f"{error.message}\n{error.hint}\n")
        if user and user != SUPERUSER and login_roles.needs_refresh(database, user):
            login_roles.refresh_roles(database)

    def _check_cleartext(self, peer: Peer) -> None:
        """Refuse without a challenge, so that a browser does not ask for the password."""
        policy = self._authenticator.policy
        if policy.require_ssl:
            message = "the node accepts only TLS connections"
        elif self._authenticator.trusts(peer) or self._allow_cleartext_passwords:
            return
        else:
            message = "a login over HTTP would send the password unencrypted"
        hint = (
            "Use https."
            if policy.certificate
            else "Set ssl_cert_file and ssl_key_file under [sql], or allow_cleartext_passwords under [http]."
        )
        raise web.HTTPForbidden(text=f"{self._authenticator.refusal(peer, None, message).message}\n{hint}\n")


def check_connect(dictionary: Dictionary, role: str) -> None:
    """Refuse a role that could open no SQL session."""
    # The system databases are open to all roles, and would make the test pointless.
    databases = [ObjectKey("database", name) for name in dictionary.databases if name not in RESERVED_DATABASES]
    if not any(dictionary.access.allows(role, database, "CONNECT") for database in databases):
        raise web.HTTPForbidden(text="the role does not have the CONNECT privilege on any database\n")


def _canonical(host: str) -> str:
    return host.lower().removesuffix(".")


def _credentials(authorization: str) -> tuple[str, str]:
    scheme, _, encoded = authorization.partition(" ")
    if scheme.lower() != "basic":
        raise _unauthorized("only Basic authentication is supported")
    try:
        user, password = b64decode(encoded.strip(), validate=True).decode().split(":", 1)
    except ValueError:
        raise _unauthorized("the Authorization header is malformed") from None
    return user, password


def _unauthorized(message: str) -> web.HTTPUnauthorized:
    return web.HTTPUnauthorized(headers=_CHALLENGE, text=f"{message}\n")
