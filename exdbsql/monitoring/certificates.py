"""Reports when the certificates of a node's ports expire, and repeats a warning in the log every day.

The figures are those of the certificates in use. A renewed file counts as soon as the port can load it.
"""

import logging
from collections.abc import Callable
from time import time
from typing import Final

from exdbsql.monitoring.status_types import CertificateStatus
from exdbsql.monitoring.warnings import DAY_S, certificate_warnings
from exdbsql.schema.threads.supervisor import Supervisor, Task

log = logging.getLogger("exdbsql.auth")

FIRST_CHECK_S: Final = 2.0
CHECK_S: Final = 60.0

CertificatesInUse = Callable[[], tuple[bytes, tuple[bytes, ...]]]
"""Returns a port's chain as PEM, which may be empty, and the authorities that the port trusts as DER."""


class CertificateWatch:
    """The certificates of one database. Thread-safe. It has a thread only if a port uses TLS."""

    def __init__(self, supervisor: Supervisor) -> None:
        self._ports: dict[str, CertificatesInUse] = {}
        self._logged_at: dict[str, float] = {}
        self._task = Task("certificates", self.log_warnings, supervisor)

    def add(self, port: str, in_use: CertificatesInUse) -> None:
        """Watch the port "sql" or "cluster"."""
        self._ports = self._ports | {port: in_use}
        self._task.start(FIRST_CHECK_S)

    def statuses(self) -> tuple[CertificateStatus, ...]:
        """The certificates that new connections depend on."""
        if not self._ports:
            return ()
        from exdbsql.schema.credentials.expiry import expiries

        ports = sorted(self._ports.items())
        return tuple(CertificateStatus(port, *one) for port, in_use in ports for one in expiries(*in_use()))

    def log_warnings(self) -> float:
        """Log the warnings that are new or a day old, and return the seconds until the next check."""
        now = time()
        self._logged_at = {text: at for text, at in self._logged_at.items() if now - at < DAY_S}
        for text in certificate_warnings(self.statuses(), (), now):
            if text not in self._logged_at:
                self._logged_at[text] = now
                log.warning("%s", text)
        return CHECK_S

    def close(self) -> None:
        """End the thread."""
        self._task.stop(1.0)
