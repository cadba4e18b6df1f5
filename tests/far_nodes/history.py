"""The record of a run. Times are those of `time.monotonic`, which all processes of a machine share."""

from dataclasses import dataclass, field

OK, REFUSED, UNKNOWN = "ok", "refused", "unknown"


@dataclass(slots=True)
class Event:
    """One operation of a client. It has had no effect if it was `REFUSED`, and may have had one if it is `UNKNOWN`."""

    kind: str
    node: int
    began: float
    ended: float = 0.0
    outcome: str = OK
    client: str = ""
    way: str = ""
    """The form of the statements, for messages."""
    error: str = ""
    """The SQLSTATE, or "connection"."""
    counters: dict[str, int | None] = field(default_factory=dict)
    """The value of each counter that a read has returned, or that an increment has written."""
    token: str = ""
    """The unique value that the operation inserts."""
    order: int = 0
    """The key of the order that a checkout has placed."""
    lock: str = ""
    held: tuple[float, float] | None = None
    """When the client had the answer to its request for `lock`, and when it began to send the commit."""


@dataclass(slots=True)
class Fault:
    """`healed` is when the cause was removed, and `recovered` when all nodes were ready again."""

    name: str
    node: int
    role: str
    began: float
    healed: float
    recovered: float


@dataclass(slots=True)
class Solo:
    """A time in which only one node writes the contended tables. The round trip is that to the leader."""

    node: int
    round_trip_s: float
    began: float
    ended: float


@dataclass(slots=True)
class History:
    events: list[Event] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    solos: list[Solo] = field(default_factory=list)
    counters: dict[str, int] = field(default_factory=dict)
    """The final value of each counter."""
    tokens: list[str] = field(default_factory=list)
    """The tokens in the final tables, once for each row."""
    orders: set[int] = field(default_factory=set)
