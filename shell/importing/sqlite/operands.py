"""Converts operands as SQLite does implicitly. It has no booleans, and its dates are text."""

from typing import Final

from sqlglot import ErrorLevel, exp

from exdbsql.shell.importing.sqlite.spellings import MIXED, OPAQUE, TIMES, kind_of_type
from exdbsql.shell.importing.translation.expressions import Node, UntranslatableError, type_of
from exdbsql.shell.importing.translation.templates import build

# A "decimal" is an integer in some rows of SQLite, and a floating-point number in others.
NUMBERS: Final = ("integer", "decimal", "real")
_STANDARD_TEXT: Final = {
    "date": "to_char(CAST(a AS timestamp), 'YYYY-MM-DD')",
    "timestamp": "replace(to_char(a, 'YYYY-MM-DD HH24:MI:SS.US'), '.000000', '')",
    "timestamptz": "replace(to_char(a AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US'), '.000000', '')",
}


def kind(node: Node) -> str:
    """Returns the family of an expression's type."""
    return "null" if isinstance(node, exp.Null) else kind_of_type(type_of(node))


def spelling(node: Node) -> str:
    """Returns how SQLite spells the values of an expression. The standard spelling is empty."""
    return type_of(node).partition("__")[2]


def is_nocase(node: Node) -> bool:
    """Tells whether an expression has COLLATE NOCASE."""
    return type_of(node) == "citext"


def refusal(node: Node) -> UntranslatableError:
    """Returns the error for a construct that could give other answers in the target."""
    sql = node.sql("sqlite", unsupported_level=ErrorLevel.IGNORE)
    return UntranslatableError(f"{sql[:60]} has no translation with the same meaning")


def require_comparable(node: Node) -> None:
    """Refuses an operand whose values the target would sort or group differently."""
    if spelling(node) in (MIXED, OPAQUE):
        _require_standard(node)


def _require_standard(node: Node) -> None:
    if spelling(node):
        raise UntranslatableError(f"it depends on the form in which SQLite stores {node.sql()[:60]}")


def condition(node: Node) -> Node:
    """Returns an operand as a boolean."""
    _require_standard(node)
    if node.is_string:
        raise refusal(node)
    return build("a <> 0", "boolean", a=node) if kind(node) in NUMBERS else node


def number(node: Node) -> Node:
    """Returns an operand as a number."""
    _require_standard(node)
    if kind(node) == "boolean":
        return build("CAST(a AS int)", "bigint", a=node)
    if kind(node) not in (*NUMBERS, "null"):
        raise UntranslatableError(f"it computes with {node.sql()[:60]}, which is not known to be a number")
    return node


def floating(node: Node) -> Node:
    """Returns an operand as a floating-point number."""
    return build("CAST(a AS double precision)", "double precision", a=number(node))


def text(node: Node) -> Node:
    """Returns an operand as the text that SQLite has for it."""
    _require_standard(node)
    if kind(node) in ("text", "null"):
        return node
    if kind(node) in ("integer", "boolean"):
        return build("CAST(a AS text)", "text", a=number(node))
    if kind(node) in _STANDARD_TEXT:
        return build(_STANDARD_TEXT[kind(node)], "text", a=node)
    raise UntranslatableError(f"it uses {node.sql()[:60]} as text, which the target may print differently")


def plain_text(node: Node) -> Node:
    """Returns an operand as text without COLLATE NOCASE."""
    return build("CAST(a AS text)", "text", a=node) if is_nocase(node) else text(node)


def assigned(type_name: str, node: Node) -> Node:
    """Returns an expression as the value of a column of this type."""
    wanted = kind_of_type(type_name)
    if wanted == "integer" and kind(node) in ("decimal", "real") and not (node.is_number and node.to_py() % 1 == 0):
        raise UntranslatableError(f"the target would round {node.sql()[:60]} to an integer")
    if wanted in TIMES and node.is_string and not node.name[:1].isdigit():
        raise refusal(node)  # The target would read 'now' as the time of the import.
    if wanted == "boolean" and not node.is_string:
        return exp.Boolean(this=node.to_py() != 0) if node.is_int else condition(node)
    if wanted == "blob" and node.is_string:
        return exp.Literal.string("\\x" + node.name.encode().hex())
    if wanted in TIMES and isinstance(node, exp.TimeToStr):
        if wanted == "timestamptz":
            return build("CAST(a AS timestamp) AT TIME ZONE 'UTC'", wanted, a=node)
        return build(f"CAST(a AS {wanted})", wanted, a=node)
    if isinstance(node, exp.Literal):
        return node
    if wanted == "decimal" and kind(node) in ("decimal", "real") and not node.is_number:
        return build("CAST(CAST(a AS text) AS numeric)", "numeric", a=node)  # A direct cast keeps only 15 digits.
    return number(node) if wanted in NUMBERS else text(node) if wanted == "text" else node
