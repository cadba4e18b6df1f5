"""The arithmetic of pg_lsn."""

from decimal import Decimal
from fractions import Fraction
from typing import Final

from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.pg_lsn.types import NAME, Lsn
from exdbsql.schema.errors import NotSupportedError, invalid_argument
from exdbsql.schema.types.sql_types import NUMERIC, SqlType

LSN: Final = SqlType(NAME)


def _moved(start: Lsn, distance: Decimal, sign: int = 1) -> Lsn:
    if not distance.is_finite():
        raise NotSupportedError(f"cannot convert {distance} to pg_lsn")
    position = start.position + sign * Fraction(distance) + Fraction(1, 2)
    if not 0 < position < 2**64:
        raise invalid_argument("pg_lsn out of range")
    return Lsn(int(position))


def _difference(left: Lsn, right: Lsn) -> Decimal:
    return Decimal(left.position - right.position)


MODULE: Final = Module(
    functions=[
        Function.by("pg_lsn", (NUMERIC,), LSN, lambda position: _moved(Lsn(0), position)),
        Function.by("pg_wal_lsn_diff", (LSN, LSN), NUMERIC, _difference),
    ],
    operators=[
        Function.by("+", (LSN, NUMERIC), LSN, _moved),
        Function.by("+", (NUMERIC, LSN), LSN, lambda distance, start: _moved(start, distance)),
        Function.by("-", (LSN, NUMERIC), LSN, lambda start, distance: _moved(start, distance, -1)),
        Function.by("-", (LSN, LSN), NUMERIC, _difference),
    ],
)
