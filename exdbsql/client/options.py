"""Parses the options after "?" in a URL. Times are seconds.

- `connect_timeout` (5): the time for each host's handshake, and for a node to respond after a waiting task is
  cancelled.
- `heartbeat` (5): the period of silence after which the client sends a ping. With 0 it waits indefinitely.
- `heartbeat_timeout` (30): the period of silence after which the connection is lost (08006, 08007).
- `sslmode` and `sslrootcert`: as in libpq. The default mode is verify-full with `sslrootcert`, and prefer without it.
- `application_name`, `options` and `passfile`: as in libpq.

Other libpq parameters are accepted only if they ask for nothing that the client lacks.

A node answers pings while statements run, except during a C call that holds the GIL. `heartbeat_timeout` should exceed
the longest such call.
"""

import os
from dataclasses import dataclass
from typing import Any

from exdbsql.auth.tls import SSL_MODES, SYSTEM_ROOTS
from exdbsql.common.address import LIBPQ_SCHEMES, LIBPQ_VARIABLES, Target
from exdbsql.common.startup_options import parse_options
from exdbsql.schema.errors import InterfaceError
from exdbsql.schema.files.local_paths import refuse_url

LONGEST_S = 86400.0
_KEEPALIVE_OPTIONS = ("keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count", "tcp_user_timeout")
"""They have no effect, because the heartbeat detects a lost node."""
_SATISFIED_VALUES = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "ssl_min_protocol_version": ("tlsv1", "tlsv1.1", "tlsv1.2"),
    "target_session_attrs": ("any",),
    "load_balance_hosts": ("disable",),
    "client_encoding": ("utf8", "utf-8", "auto"),
}


@dataclass(frozen=True, slots=True)
class ClientOptions:
    """The client's timeouts, in seconds, and its TLS and session settings."""

    connect_timeout: float = 5.0
    heartbeat: float = 5.0
    heartbeat_timeout: float = 30.0
    sslmode: str = "prefer"
    sslrootcert: str | None = None
    application_name: str = ""
    options: str = ""
    passfile: str = ""

    @property
    def settings(self) -> dict[str, str]:
        """The settings of a new session. Raises ProgrammingError if `options` is malformed."""
        named = {"application_name": self.application_name} if self.application_name else {}
        return dict(parse_options(self.options)) | named

    @property
    def requires_tls(self) -> bool:
        """Whether a node without TLS is rejected."""
        return self.sslmode in ("require", "verify-ca", "verify-full")


def read_options(target: Target) -> ClientOptions:
    """The options of a target.

    Raises:
        InterfaceError: an option that there is not, or a value that it does not take.
    """
    values: dict[str, Any] = {}
    for name, text in target.options:
        if _has_no_effect(name, text):
            continue
        if name not in ClientOptions.__slots__:
            known = ", ".join(ClientOptions.__slots__)
            variable = LIBPQ_VARIABLES.get(name, "")
            place = variable if os.environ.get(variable) == text else target
            raise InterfaceError(f"unknown option {name!r} in {place}", hint=f"valid options are {known}")
        if (name, text) == ("connect_timeout", "0") and target.scheme in LIBPQ_SCHEMES:
            values[name] = LONGEST_S
        else:
            values[name] = _seconds(name, text) if name.endswith(("timeout", "heartbeat")) else text
    if "sslrootcert" in values:
        values.setdefault("sslmode", "verify-full")
        values["sslrootcert"] = _root_certificate(values["sslrootcert"])
    options = ClientOptions(**values)
    _check_sslmode(options)
    if 2 * options.heartbeat > options.heartbeat_timeout:
        raise InterfaceError(
            f"heartbeat is {options.heartbeat:g} s, but heartbeat_timeout is only {options.heartbeat_timeout:g} s",
            hint="heartbeat_timeout must be at least twice as long as heartbeat",
        )
    return options


def _has_no_effect(name: str, text: str) -> bool:
    accepted = _SATISFIED_VALUES.get(name)
    if accepted and text.lower() not in accepted:
        raise InterfaceError(f"{name}={text} is not supported", hint=f"supported values are {', '.join(accepted)}")
    return bool(accepted) or name in _KEEPALIVE_OPTIONS


def _root_certificate(text: str) -> str:
    """The path is made absolute, because a failover may read the file after a change of directory."""
    if not text or not text.isprintable():
        raise InterfaceError(f"sslrootcert: expected a file name, got {text!r}")
    refuse_url("sslrootcert", text)
    return text if text == SYSTEM_ROOTS else os.path.abspath(os.path.expanduser(text))


def _check_sslmode(options: ClientOptions) -> None:
    mode, roots = options.sslmode, options.sslrootcert
    if mode not in SSL_MODES:
        raise InterfaceError(f"invalid sslmode {mode!r}", hint=f"valid modes are {', '.join(SSL_MODES)}")
    if (mode == "verify-ca" and roots is None) or (mode != "verify-full" and roots == SYSTEM_ROOTS):
        raise InterfaceError(
            f"sslmode={mode} cannot use the system's root certificates",
            hint="set sslrootcert to the CA's certificate file, or use sslmode=verify-full",
        )


def _seconds(name: str, text: str) -> float:
    try:
        value = float(text)
    except ValueError:
        value = -1.0
    if not (0 < value < LONGEST_S or (value == 0 and name == "heartbeat")):
        raise InterfaceError(
            f"{name}: expected seconds, got {text!r}", hint=f"use a number below {LONGEST_S:.0f}, such as 2.5"
        )
    return value
