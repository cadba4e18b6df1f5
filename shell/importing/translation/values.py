"""Rules for values whose type in the target was not chosen to hold them."""

import re
import struct
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from decimal import Decimal
from functools import partial
from typing import Final

from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Chunk, Omission, Options, Plan, Table

_ROUNDED: Final = "values are rounded"
# A pattern for the type, a pattern for the part of a field that COPY discards without an error, and the note.
_DISCARDED: Final = (
    (r"date", r"\d[ T][0:.]*[1-9]", "the time of day is discarded"),
    (r"time\b.*", r"\d-\d\d-\d", "the date is discarded"),
    (r"time.* without time zone", r":[\d.]+ ?([-+][0:]*[1-9]|(?!UTC|GMT)[A-Za-z]{3})", "the UTC offset is discarded"),
)


def duration(number: int) -> str:
    """Returns an integer as an interval. Django stores a duration in microseconds."""
    return f"{number} microseconds"


def integer(value: float) -> str:
    """Returns a float as input for an integer column. A fraction keeps its digits, so that COPY refuses it."""
    return repr(int(value) if value.is_integer() else value)


def noting_losses(plan: Plan, options: Options, *, always: bool = False) -> Plan:
    """Returns a plan that, while its rows are read, gains a note for each column whose type changes a value."""
    if not (always or options.types or options.append):
        return plan  # The source has chosen types that hold its values.
    script = [
        _watched(step, plan.omissions) if isinstance(step, Table) and not step.copy_options else step
        for step in plan.script
    ]
    return replace(plan, tables=[_watched(table, plan.omissions) for table in plan.tables], script=script)


def _watched(table: Table, notes: list[Omission]) -> Table:
    def read(types: Sequence[str]) -> Iterator[Chunk]:
        tests = {(at, loss): test for at, name in enumerate(types) for loss, test in _losses(name)}
        for chunk in table.read(types):
            fields = chunk.data.decode("latin-1").replace("\n", "\t").split("\t")[:-1] if tests else []
            for (at, loss), test in list(tests.items()):
                if any(map(test, set(fields[at :: len(types)]))):
                    column = f'"{table.columns[at]}"' if table.columns else at + 1
                    subject = f'column {column} of table "{table.name.name}"'
                    notes.append(
                        Omission(subject, f"{loss}, because the column is {types[at]}", Finding.CONVERTED_VALUES)
                    )
                    del tests[at, loss]
            yield chunk

    return replace(table, read=read)


def _losses(type_name: str) -> Iterator[tuple[str, Callable[[str], object]]]:
    """Yields each loss that the type can cause, with a test for a field."""
    for types, part, loss in _DISCARDED:
        if re.fullmatch(types, type_name):
            yield loss, re.compile(part).search
    if precision := re.match(r"(?:time|interval)(?:.*\((\d)\))?", type_name):
        yield _ROUNDED, re.compile(rf"\.\d{{{precision[1] or 6}}}0*[1-9]").search
    elif scale := re.fullmatch(r"numeric\(\d+,(-?\d+)\)", type_name):
        yield _ROUNDED, partial(_is_rounded, partial(_fits_scale, int(scale[1])))
    elif type_name in ("real", "double precision"):
        yield _ROUNDED, partial(_is_rounded, _fits_real if type_name == "real" else _fits_double)


def _is_rounded(fits: Callable[[Decimal], bool], field: str) -> bool:
    try:
        number = Decimal(field)
        return number.is_finite() and not fits(number)
    except ArithmeticError:
        return False  # The field is NULL, or COPY refuses it.


def _fits_scale(scale: int, number: Decimal) -> bool:
    _, digits, exponent = number.as_tuple()
    excess = -int(exponent) - scale
    return excess <= 0 or not any(digits[-excess:])


def _fits_double(number: Decimal) -> bool:
    return Decimal(repr(float(number))) == number


def _fits_real(number: Decimal) -> bool:
    (stored,) = struct.unpack("f", struct.pack("f", float(number)))
    return any(Decimal(f"{stored:.{digits}g}") == number for digits in range(6, 10))
