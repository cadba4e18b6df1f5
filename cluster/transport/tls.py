"""TLS contexts for connections between nodes (``ssl_params``).

Both directions use the same parameters. ``verify_mode`` has OpenSSL's bits: 1 verifies the peer's certificate, and 2
also requires one from a dialling node. Unlike in OpenSSL, 2 implies 1. Python's ssl cannot set ``max_cert_list`` or
``verify_depth``, so these are checked after the TLS handshake, before any data is read.
"""

import logging
import os
import ssl
from pathlib import Path
from typing import Final

from exdbsql.cluster.parameters import SslParameters, wrong
from exdbsql.schema.errors import InvalidParameterError
from exdbsql.schema.threads.locks import new_lock

log = logging.getLogger("exdbsql.cluster")

VERIFY_PEER: Final = 1
REQUIRE_CERTIFICATE: Final = 2


class TlsContexts:
    """A node's contexts. Each new connection uses the current files, or the last usable ones. Thread-safe.

    Raises:
        InvalidParameterError: the initial files cannot be used.
    """

    def __init__(self, parameters: SslParameters) -> None:
        if not parameters.cert_file_pem:
            raise wrong("ssl_params.cert_file_pem", "is missing: a node needs a certificate to accept connections")
        self._parameters = parameters
        self._lock = new_lock()
        self._versions = self._file_versions()
        self._server, self._client, self._chain = self._load()

    def for_accepting(self) -> ssl.SSLContext:
        """The context for one incoming connection."""
        self._reload()
        return self._server

    def for_dialling(self) -> ssl.SSLContext:
        """The context for one outgoing connection."""
        self._reload()
        return self._client

    def in_use(self) -> tuple[bytes, tuple[bytes, ...]]:
        """The chain that a new connection gets, as PEM, and the trusted authorities, as DER."""
        self._reload()
        return self._chain, tuple(self._client.get_ca_certs(binary_form=True))

    def _load(self) -> tuple[ssl.SSLContext, ssl.SSLContext, bytes]:
        given = self._parameters
        server, client = context_of(given, server=True), context_of(given, server=False)
        try:
            return server, client, Path(given.cert_file_pem).read_bytes()
        except OSError as error:
            raise _unusable("cert_file_pem", given.cert_file_pem, error) from None

    def _reload(self) -> None:
        with self._lock:
            versions = self._file_versions()
            if versions == self._versions:
                return
            self._versions = versions
            try:
                self._server, self._client, self._chain = self._load()
            except InvalidParameterError as error:
                log.warning("keeping the previous TLS certificates: %s", error.message)
            else:
                log.info("reloaded the TLS certificates")

    def _file_versions(self) -> list[object]:
        given = self._parameters
        return [_version(path) for path in (given.cert_file_pem, given.pkey_file_pem, given.ca_file, given.ca_path)]


def _version(path: str) -> object:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def verifies_peers(parameters: SslParameters) -> bool:
    """Whether both sides of every connection need a trusted certificate."""
    return _verification(parameters, server=True) == ssl.CERT_REQUIRED


def context_of(parameters: SslParameters, *, server: bool) -> ssl.SSLContext:
    """A TLS context for one side.

    Raises:
        InvalidParameterError: a file that cannot be used, ciphers that do not exist; names the parameter.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = False
    context.verify_mode = _verification(parameters, server)
    context.check_hostname = parameters.check_hostname and not server
    if parameters.cipher_list:
        # Python cannot choose among the suites of TLS 1.3: two nodes would take one of those, whatever the list says.
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        try:
            context.set_ciphers(parameters.cipher_list)
        except ssl.SSLError:
            raise wrong("ssl_params.cipher_list", f"{parameters.cipher_list!r} names no cipher") from None
    if parameters.cert_file_pem:
        try:
            context.load_cert_chain(parameters.cert_file_pem, parameters.pkey_file_pem or None)
        except (OSError, ssl.SSLError) as error:
            which = (
                "pkey_file_pem"
                if parameters.pkey_file_pem and os.path.exists(parameters.cert_file_pem)
                else "cert_file_pem"
            )
            partner = f" with the certificate {parameters.cert_file_pem!r}" if which == "pkey_file_pem" else ""
            raise _unusable(which, getattr(parameters, which), error, partner) from None
    if parameters.ca_file or parameters.ca_path:
        try:
            context.load_verify_locations(parameters.ca_file or None, parameters.ca_path or None)
        except (OSError, ssl.SSLError) as error:
            which = "ca_file" if parameters.ca_file else "ca_path"
            raise _unusable(which, getattr(parameters, which), error) from None
    elif context.verify_mode != ssl.CERT_NONE and parameters.cert_file_pem:
        try:  # nodes without an authority can share one self-signed certificate
            context.load_verify_locations(parameters.cert_file_pem)
        except OSError as error:
            raise _unusable("cert_file_pem", parameters.cert_file_pem, error) from None
    return context


def _verification(parameters: SslParameters, server: bool) -> ssl.VerifyMode:
    mode = parameters.verify_mode
    if mode is None:
        mode = REQUIRE_CERTIFICATE if parameters.ca_file or parameters.ca_path or parameters.check_hostname else 0
    if not mode & (VERIFY_PEER | REQUIRE_CERTIFICATE):
        return ssl.CERT_NONE
    return ssl.CERT_REQUIRED if mode & REQUIRE_CERTIFICATE or not server else ssl.CERT_OPTIONAL


def _unusable(which: str, path: str, error: Exception, partner: str = "") -> InvalidParameterError:
    return wrong(f"ssl_params.{which}", f"{path!r} cannot be used{partner}: {error}")


def site_of_peer(tls: ssl.SSLObject | ssl.SSLSocket | None) -> tuple[int, str] | None:
    """The node ID and the key of the other side, if its certificate is that of a confined site."""
    if tls is None or not (certificate := tls.getpeercert(binary_form=True)):
        return None
    from exdbsql.schema.credentials.site_keys import site_of

    return site_of(certificate)


def refuse_chain(tls: ssl.SSLObject | ssl.SSLSocket | None, parameters: SslParameters) -> str:
    """Why the certificates that the other side sent are refused, or ""."""
    if tls is not None and not tls.server_side and site_of_peer(tls) is not None:
        return "it has the certificate of a confined site"
    if tls is None or not (parameters.max_cert_list or parameters.verify_depth):
        return ""
    chain = tls.get_unverified_chain()
    size = sum(map(len, chain))
    if parameters.max_cert_list and size > parameters.max_cert_list:
        return f"its certificates are {size} bytes, more than max_cert_list={parameters.max_cert_list}"
    authorities = max(0, len(chain) - 1)
    if parameters.verify_depth and authorities > parameters.verify_depth:
        return f"its certificate chain has depth {authorities}, more than verify_depth={parameters.verify_depth}"
    return ""
