"""Frames of an exchange in words, for the dialogue of a world."""

from collections.abc import Callable, Mapping
from typing import Any

from exdbsim.dot_ledger import DotLedger
from exdbsql.cluster.exchange import frames

_STEPS = (
    *("ASK_VECTORS", "VECTORS", "WANT", "SHIPMENT", "SHIPPED"),
    *("PREPARED", "FAILED", "CANCEL", "FINISHED", "LOST", "PROGRESS"),
)
_NAMES: dict[int, str] = {getattr(frames, name): name for name in _STEPS}


def told(frame: list[Any], ledger: DotLedger) -> str:
    """One frame: its step, its operation, and what it carries."""
    step, operation, fields = frame[1], frame[2], frame[3:]
    tell = _FIELDS.get(step)
    return f"{_NAMES[step]} {operation}{' ' + tell(fields, ledger) if tell is not None and fields else ''}"


def _vectors(fields: list[Any], ledger: DotLedger) -> str:
    return _by_table(frames.vectors_from_wire(fields[0]), ledger)


def _by_table(vectors: Mapping[str, Mapping[int, int]], ledger: DotLedger) -> str:
    return " ".join(f"{table} {ledger.vector(vector)}" for table, vector in vectors.items())


def _shipment(fields: list[Any], ledger: DotLedger) -> str:
    table, vector, packed, more, form, *by_column = fields
    changes = [
        f"all since {dict(row or ())}" if origin < 0 else f"{ledger.dot((origin, counter))} {key!r} {row}"
        for key, row, origin, counter, *_ in frames.changes_from_wire(packed, bool(by_column), may_exclude=True)
    ]
    rest = "; more follows" if more else ""
    known = ledger.vector(frames.vector_from_wire(vector))
    return f"{table} of form {form}, vector {known}: {', '.join(changes) or 'no rows'}{rest}"


_FIELDS: dict[int, Callable[[list[Any], DotLedger], str]] = {
    frames.ASK_VECTORS: lambda fields, ledger: ", ".join(fields[0]),
    frames.VECTORS: _vectors,
    frames.WANT: _vectors,
    frames.SHIPMENT: _shipment,
    frames.SHIPPED: lambda fields, ledger: f"keep {fields[0]}",
    frames.PREPARED: lambda fields, ledger: str(dict(fields[0])),
    frames.FAILED: lambda fields, ledger: str(fields[0][1]),
    frames.FINISHED: lambda fields, ledger: "taken" if fields[0] else "dropped",
}
