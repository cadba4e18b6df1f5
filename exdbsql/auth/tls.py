"""TLS contexts for servers and clients, and the record layer without I/O."""

import logging
import os
import ssl
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import InterfaceError

log = logging.getLogger("exdbsql.auth")

SSL_MODES: Final = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
SYSTEM_ROOTS: Final = "system"
_RECORD_BYTES: Final = 16 * 1024


def reason_of(error: OSError) -> str:
    """The cause of a TLS or file error, without OpenSSL's source location."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"certificate verification failed: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return (getattr(error, "reason", None) or "invalid or encrypted data").lower().replace("_", " ")
    return error.strerror or str(error)


class ServerCertificate:
    """A certificate chain and its key, reloaded when either file changes.

    Raises:
        InterfaceError: the files cannot be loaded (F0000).
    """

    def __init__(self, cert_file: Path, key_file: Path) -> None:
        self.files = cert_file, key_file
        self._loaded = self._reported = self._file_versions()
        self._context, self._chain = self._load()

    def context(self) -> ssl.SSLContext:
        """The context for a new connection. The previous one stays in use while the files are invalid."""
        versions = self._file_versions()
        if versions != self._loaded:
            try:
                (self._context, self._chain), self._loaded = self._load(), versions
                log.info("reloaded certificate %s", self.files[0])
            except InterfaceError as error:
                if versions != self._reported:
                    log.warning("%s; the previous certificate stays in use", error.message)
            self._reported = versions
        return self._context

    def in_use(self) -> tuple[bytes, tuple[bytes, ...]]:
        """The chain that a new connection gets, as PEM. There are no trusted authorities."""
        self.context()
        return self._chain, ()

    def _file_versions(self) -> list[tuple[int, ...]]:
        try:
            return [(s.st_ino, s.st_size, s.st_mtime_ns, s.st_ctime_ns) for s in map(os.stat, self.files)]
        except OSError:
            return []

    def _load(self) -> tuple[ssl.SSLContext, bytes]:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.options |= ssl.OP_NO_RENEGOTIATION | ssl.OP_NO_TICKET
        context.num_tickets = 0
        cert_file, key_file = self.files
        try:
            context.load_cert_chain(cert_file, key_file, password="")  # without a password, OpenSSL would prompt
            return context, Path(cert_file).read_bytes()
        except OSError as error:
            raise InterfaceError(
                f"cannot load certificate {cert_file} with key {key_file}: {reason_of(error)}",
                sqlstate=states.CONFIG_FILE_ERROR,
                hint="Both files must be in PEM format, and the key must not be encrypted.",
            ) from error


def client_context(sslmode: str, sslrootcert: str | None) -> ssl.SSLContext:
    """The context for libpq's options. As in libpq, `sslrootcert` makes every mode verify the certificate chain.

    Raises:
        InterfaceError: `sslrootcert` cannot be loaded.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = sslmode == "verify-full"
    if sslrootcert is None and not sslmode.startswith("verify"):
        context.verify_mode = ssl.CERT_NONE
    elif sslrootcert in (None, SYSTEM_ROOTS):
        context.load_default_certs()
    else:
        try:
            context.load_verify_locations(sslrootcert)
        except OSError as error:
            raise InterfaceError(f"cannot load sslrootcert {sslrootcert}: {reason_of(error)}") from error
    return context


class TlsStream:
    """One end of a TLS connection; the client's end if `server_hostname` is given. It is not thread-safe.

    Attributes:
        incoming: the owner writes received bytes here.
        outgoing: the owner sends what `decrypt` leaves here.
        is_established: whether the handshake is complete.
        is_closed: whether the other end has announced the end of its data.
    """

    def __init__(self, context: ssl.SSLContext, server_hostname: str | None = None) -> None:
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.is_established = self.is_closed = False
        self._tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname is None, server_hostname)

    def decrypt(self) -> bytes:
        """Advance the handshake, and return the content of all complete records. Raises SSLError."""
        parts = []
        try:
            if not self.is_established:
                self._tls.do_handshake()
                self.is_established = True
            while self.incoming.pending and not self.is_closed:
                parts.append(self._tls.read(_RECORD_BYTES))
                self.is_closed = not parts[-1]
        except ssl.SSLWantReadError:
            pass
        return b"".join(parts)

    def encrypt(self, data: bytes | bytearray | memoryview) -> bytes:
        """Return the records to send for `data`. Raises SSLError."""
        if len(data) <= _RECORD_BYTES:
            self._tls.write(data)
            return self.outgoing.read()
        view = memoryview(data)  # record by record, because a MemoryBIO never releases memory
        return b"".join(self.encrypt(view[at : at + _RECORD_BYTES]) for at in range(0, len(view), _RECORD_BYTES))

    def close(self) -> bytes:
        """Return the record that announces the end of the data."""
        with suppress(ssl.SSLError):
            self._tls.unwrap()
        return self.outgoing.read()
