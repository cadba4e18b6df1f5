"""Builds a node's login rules from ``[sql]`` of its configuration."""

import logging
import os
import secrets
import stat

from exdbsql.auth.authenticator import AuthPolicy
from exdbsql.auth.tls import ServerCertificate
from exdbsql.common.address import parse_address
from exdbsql.daemon.config import NodeConfig, file_error
from exdbsql.schema.credentials.passwords import make_verifier, parse_verifier
from exdbsql.schema.files.encodings import decode_file

log = logging.getLogger("exdbsql.auth")


def auth_policy(config: NodeConfig) -> AuthPolicy:
    """Read the password and the certificate, and warn if the SQL port is exposed.

    Raises:
        InterfaceError: a file cannot be loaded, or the password is empty (F0000).
    """
    sql = config.sql
    verifier = _initial_verifier(config)
    certificate = None
    if sql.ssl_cert_file and sql.ssl_key_file:
        certificate = ServerCertificate(config.resolve(sql.ssl_cert_file), config.resolve(sql.ssl_key_file))
    is_exposed = not parse_address(sql.listen, lowest_port=0).is_loopback
    policy = AuthPolicy(
        method=sql.auth or "auto",
        is_open=is_exposed and sql.allow_remote and sql.auth is None and verifier is None,
        initial_verifier=verifier,
        certificate=certificate,
        require_ssl=sql.require_ssl,
        timeout_s=sql.authentication_timeout,
        max_pending=sql.max_pending_connections,
        mock_key=_mock_key(config),
        use_stored_roles=sql.use_stored_roles,
    )
    if is_exposed:
        if policy.method == "trust" or policy.is_open:
            log.warning(
                "every host that can reach %s has full access without a password: "
                'set auth = "password" and admin_password_file under [sql]',
                sql.listen,
            )
        elif certificate is None:
            log.warning(
                "SQL traffic at %s is not encrypted: set ssl_cert_file and ssl_key_file under [sql]", sql.listen
            )
    return policy


def _initial_verifier(config: NodeConfig) -> str | None:
    sql = config.sql
    if sql.admin_password is not None:
        key, path, password = "admin_password", config.path, sql.admin_password.get_secret_value()
    elif sql.admin_password_file is not None:
        key, path = "admin_password_file", config.resolve(sql.admin_password_file)
        try:
            password = decode_file(path.read_bytes()).rstrip("\r\n")
            if os.name == "posix" and path.stat().st_mode & stat.S_IROTH:
                log.warning("every user can read the administrator's password in %s: set its mode to 0600", path)
        except (OSError, ValueError) as error:
            why = error.strerror if isinstance(error, OSError) else "it is not UTF-8 text"
            raise file_error(path, f"sql.{key} cannot be read: {why}") from None
    else:
        return None
    if not password:
        raise file_error(path, f"sql.{key} is empty")
    return password if parse_verifier(password) else make_verifier(password)


def _mock_key(config: NodeConfig) -> bytes:
    """A secret that is as stable as possible. A salt that varies by node or by start reveals that a user is unknown."""
    secret = None if config.cluster is None else config.cluster.parameters(resolve=config.resolve).secret
    if secret:
        return secret.encode()
    return config.resolve(config.sql.ssl_key_file).read_bytes() if config.sql.ssl_key_file else secrets.token_bytes()
