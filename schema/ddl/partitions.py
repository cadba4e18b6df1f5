"""Parses PARTITION BY, partition bounds, ATTACH PARTITION and DETACH PARTITION."""

from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.constraints import skip_collated_expression
from exdbsql.schema.ddl.indexes import read_key_expression
from exdbsql.schema.ddl.names import read_relation_name
from exdbsql.schema.ddl.storage import read_collation, read_qualified_name
from exdbsql.schema.errors import ProgrammingError, invalid_object, invalid_option
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name
from exdbsql.schema.model.objects.partitions import Bound, KeyPart, PartitionKey, Strategy, Unbounded
from exdbsql.schema.model.objects.table import PATTERN_CLASSES
from exdbsql.schema.model.statements.ddl_actions import AttachPartition, DetachPartition
from exdbsql.schema.model.table_rules import MAX_KEY_COLUMNS
from exdbsql.schema.model.text.expressions import check_expression, referenced_columns
from exdbsql.schema.syntax.nodes import ColumnRef
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.schema.types.utility_reader import UtilityReader

_STRATEGIES: Final[dict[str, Strategy]] = {"range": "range", "list": "list", "hash": "hash"}
_MAX_MODULUS: Final = 2**31 - 1


def read_partition_key(reader: UtilityReader, table: str) -> PartitionKey | None:
    """Consume PARTITION BY, if it comes next."""
    if not reader.accept("partition", "by"):
        return None
    word = reader.name("RANGE, LIST or HASH").lower()
    if word not in _STRATEGIES:
        raise invalid_option(f'unrecognized partitioning strategy "{word}"')
    parts = reader.in_parentheses(lambda _: _read_key_part(reader, table))
    if len(parts) > MAX_KEY_COLUMNS:
        message = f"cannot partition using more than {MAX_KEY_COLUMNS} columns"
        raise ProgrammingError(message, sqlstate=sqlstate.TOO_MANY_COLUMNS)
    if word == "list" and len(parts) > 1:
        raise invalid_object('cannot use "list" partition strategy with more than one column')
    return PartitionKey(_STRATEGIES[word], tuple(parts))


def _read_key_part(reader: UtilityReader, table: str) -> KeyPart:
    expression = read_key_expression(reader, table, "partition key expressions")
    name = "" if expression else reader.name("a column")
    if expression and isinstance(node := parse_expression(expression), ColumnRef):
        name, expression = node.parts[-1], None
    collation, token = read_collation(reader), reader.token()
    if token is None or token.is_symbol(",", ")"):
        return KeyPart(name, expression, collation)
    operator_class = read_qualified_name(reader, "an operator class")
    if operator_class not in ("text_ops", "varchar_ops", *PATTERN_CLASSES):
        raise reader.unsupported(f'operator class "{operator_class}" in a partition key', at=token)
    return KeyPart(name, expression, collation, operator_class)


def read_bound(reader: UtilityReader) -> Bound:
    """Consume ``FOR VALUES ...`` or ``DEFAULT``. The values are canonical expressions."""
    if reader.accept("default"):
        return Bound("default")
    reader.expect("for", "values")
    if reader.accept("in"):
        return Bound("list", values=tuple(map(str, _read_values(reader))))
    if reader.accept("with"):
        return _read_hash_bound(reader)
    reader.expect("from")
    lower = _read_values(reader, "minvalue", "maxvalue")
    reader.expect("to")
    return Bound("range", lower=lower, upper=_read_values(reader, "minvalue", "maxvalue"))


def _read_values(reader: UtilityReader, *open_ends: str) -> tuple[str | Unbounded, ...]:
    return tuple(reader.in_parentheses(lambda _: _read_value(reader, open_ends)))


def _read_value(reader: UtilityReader, open_ends: tuple[str, ...]) -> str | Unbounded:
    if word := reader.accept_one_of(*open_ends):
        return Unbounded[word.upper()]
    token = reader.token()
    text = reader.parsed(skip_collated_expression(reader), check_expression, "", None, "partition bound")
    if referenced_columns(text):
        raise reader.unsupported("a column reference in a partition bound expression", at=token)
    return text


def _read_hash_bound(reader: UtilityReader) -> Bound:
    reader.expect("(")
    numbers: dict[str, int] = {}
    while not numbers or reader.accept(","):
        word = reader.expect_one_of("modulus", "remainder", expected="MODULUS or REMAINDER")
        if word in numbers:
            message = f"{word} for hash partition provided more than once"
            raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)
        numbers[word] = reader.integer("an integer")
    if len(numbers) < 2 or not all(0 <= one <= _MAX_MODULUS for one in numbers.values()):
        raise reader.error(hint=f"A hash partition needs a MODULUS and a REMAINDER of at most {_MAX_MODULUS}.")
    reader.expect(")")
    return Bound("hash", modulus=numbers["modulus"], remainder=numbers["remainder"])


def read_partition_action(reader: UtilityReader, parent: str) -> AttachPartition | DetachPartition | None:
    """Consume ATTACH PARTITION or DETACH PARTITION, if it comes next."""
    if reader.accept("attach", "partition"):
        name = read_relation_name(reader)
        require_same_persistence(parent, name, "attach")
        return AttachPartition(name, read_bound(reader))
    if not reader.accept("detach", "partition"):
        return None
    name = read_relation_name(reader)
    mode = reader.accept_one_of("concurrently", "finalize")
    return DetachPartition(name, mode if mode else "")


def require_same_persistence(parent: str, partition: str, verb: str) -> None:
    """Raise 42809 if only one of the tables is temporary."""
    own, other = ("temporary" if is_temporary_name(one) else "permanent" for one in (partition, parent))
    if own != other:
        message = f'cannot {verb} a {own} relation as partition of {other} relation "{bare_name(parent)}"'
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
