"""Chooses the target's type for a column, from its declaration and its values."""

import re
from collections.abc import Sequence
from typing import Final

from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.mysql.constants import ZERO_DATE, content
from exdbsql.shell.importing.mysql.definitions import SourceColumn
from exdbsql.shell.importing.mysql.times import elapsed

DATES: Final = frozenset({"date", "datetime", "timestamp"})
TEXTS: Final = frozenset({"char", "varchar", "tinytext", "text", "mediumtext", "longtext"})
_BINARIES: Final = ("binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob")
# "{}" stands for the length or precision. MySQL does not pad the values of char.
_TYPES: Final = {
    **dict.fromkeys([*TEXTS, "enum", "set"], "text"),
    **dict.fromkeys(_BINARIES, "bytea"),
    **dict.fromkeys(["char", "varchar"], "varchar{}"),
    **dict.fromkeys(["tinyint", "smallint", "year", "bool", "boolean"], "smallint"),
    **dict.fromkeys(["mediumint", "int", "integer"], "integer"),
    **dict.fromkeys(["decimal", "numeric"], "numeric{}"),
    **dict.fromkeys(["double", "real"], "double precision"),
    **dict.fromkeys(["inet4", "inet6"], "inet"),
    "bigint": "bigint",
    "float": "real",
    "bit": "bit{}",
    "date": "date",
    "datetime": "timestamp{}",
    "timestamp": "timestamptz{}",
    "time": "time{}",
    "json": "jsonb",
    "uuid": "uuid",
}
_UNSIGNED: Final = {"smallint": "integer", "int": "bigint", "integer": "bigint"}
_WIDER: Final = {"bigint": "numeric(20)", "time": "interval", **dict.fromkeys(TEXTS, "bytea")}
_TRUTH_VALUES: Final = frozenset({b"0", b"1", b"'0'", b"'1'", b"NULL"})
_BEYOND_A_DAY: Final = re.compile(r"-|\d{3}:|2[4-9]:|[3-9]\d:")
_MAX_BIGINT: Final = 2**63 - 1


def count_misfits(column: SourceColumn, constants: Sequence[bytes]) -> int:
    """Counts the constants that the column's usual type in the target cannot hold."""
    if _is_flag(column):
        return len(constants) - sum(map(_TRUTH_VALUES.__contains__, constants))
    if column.type in DATES:
        return b"".join(constants).count(ZERO_DATE)
    if column.type in TEXTS and b"\\0" in b"".join(constants):
        return sum(b"\0" in content(each) for each in constants)
    if column.type == "time":
        return sum(bool(_BEYOND_A_DAY.match(elapsed(content(each).decode("latin-1")) or "")) for each in constants)
    if column.type == "bigint" and column.unsigned:
        return sum(int(each) > _MAX_BIGINT for each in re.findall(rb"\d{19,20}", b",".join(constants)))
    return sum(each == b"''" for each in constants) if column.type == "enum" else 0


def target_type(column: SourceColumn, *, has_misfits: bool, keep_number: bool) -> str:
    """Returns the SQL type. With `keep_number`, tinyint(1) does not become boolean."""
    if has_misfits and column.type in _WIDER:
        return _WIDER[column.type]
    if _is_flag(column) and not (has_misfits or keep_number):
        return "boolean"
    if column.type == "bit" and column.arguments in ([], ["1"]):
        return "boolean"
    if column.type in TEXTS and column.arguments == ["0"]:
        return "varchar(1)"
    if column.type == "float" and column.arguments:
        return "double precision"  # The dump can have more digits than real keeps.
    if column.holds_json:
        return "jsonb"
    if column.unsigned and column.type in _UNSIGNED:
        return _UNSIGNED[column.type]
    arguments = ",".join(filter(str.isdecimal, column.arguments)) or ("0" if "time" in column.type else "")
    return _TYPES.get(column.type, "bytea").format(f"({arguments})" if arguments else "")


def type_difference(column: SourceColumn, chosen: str) -> tuple[str, Verdict] | None:
    """Says how a column of the `chosen` type behaves differently, if it does."""
    if column.type not in _TYPES:
        return f"the type {column.type} became bytea, with MySQL's internal format", Finding.WIDER_TYPE
    if column.type in TEXTS and chosen == "bytea":
        return "text with NUL characters became bytea in UTF-8", Finding.CONVERTED_VALUES
    if column.unsigned and column.type == chosen == "bigint":
        return "bigint unsigned became bigint, which holds the present values but none from 2^63", Finding.WIDER_TYPE
    if column.type == "year":
        return "year became smallint, so 99 no longer means 1999", Finding.WIDER_TYPE
    if is_rounded_float(column) and chosen == "double precision":
        return "values are not rounded to the declared decimal places", Finding.LOST_RULE
    if column.holds_json:
        return (
            "JSON text became jsonb, which does not keep spacing, key order or duplicate keys; see --type",
            Finding.CONVERTED_VALUES,
        )
    if column.type == "enum":
        is_sorted = column.arguments == sorted(column.arguments, key=str.lower)
        verdict = Finding.TRANSLATED_RULE if is_sorted else Finding.LOST_COLLATION
        return "enum became text with a check, and sorts alphabetically", verdict
    return None


def operand_difference(column: SourceColumn) -> str:
    """Says how an expression that reads the column can differ, or returns ""."""
    if "zerofill" in map(str.lower, column.unknown):
        return f'"{column.name}" has lost the leading zeros of ZEROFILL'
    if is_rounded_float(column):
        return f'results and comparisons are not rounded to the decimal places of "{column.name}"'
    return ""


def is_rounded_float(column: SourceColumn) -> bool:
    """Whether the column has a floating-point type with decimal places, such as double(9,2)."""
    return column.type in {"float", "double", "real"} and len(column.arguments) > 1


def _is_flag(column: SourceColumn) -> bool:
    return column.type in {"bool", "boolean"} or (column.type == "tinyint" and column.arguments == ["1"])
