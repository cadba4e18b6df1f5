"""Parses the options after "?" in an ``exdb://`` target. All values are seconds.

- `connect_timeout` (5): the time for each host's handshake, and for a node to respond after a waiting task is
  cancelled.
- `heartbeat` (5): the period of silence after which the client sends a ping. With 0 it waits indefinitely.
- `heartbeat_timeout` (30): the period of silence after which the connection is lost (08006, 08007).

A node answers pings while statements run, except during a C call that holds the GIL. `heartbeat_timeout` should exceed
the longest such call.
"""

from dataclasses import dataclass, replace

from exdbsql.common.address import Target
from exdbsql.schema.errors import InterfaceError

LONGEST_S = 86400.0


@dataclass(frozen=True, slots=True)
class ClientOptions:
    """The client's timeouts, in seconds."""

    connect_timeout: float = 5.0
    heartbeat: float = 5.0
    heartbeat_timeout: float = 30.0


def read_options(target: Target) -> ClientOptions:
    """The options of a target.

    Raises:
        InterfaceError: an option that there is not, or a value that it does not take.
    """
    options = ClientOptions()
    for name, text in target.options:
        if name not in ClientOptions.__slots__:
            known = ", ".join(ClientOptions.__slots__)
            raise InterfaceError(
                f"unknown option {name!r} in {target}", hint=f"valid options are {known}, all in seconds"
            )
        options = replace(options, **{name: _seconds(name, text)})
    if 2 * options.heartbeat > options.heartbeat_timeout:
        raise InterfaceError(
            f"heartbeat is {options.heartbeat:g} s, but heartbeat_timeout is only {options.heartbeat_timeout:g} s",
            hint="heartbeat_timeout must be at least twice as long as heartbeat",
        )
    return options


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
