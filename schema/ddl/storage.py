"""Reads the clauses that control PostgreSQL's physical storage.

Only the table parameters that PostgreSQL lacks are stored.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, get_args

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import invalid_option
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.model.counters import parse_counters
from exdbsql.schema.model.objects.conflict_policy import not_distributed, parse_policy
from exdbsql.schema.model.objects.table import ErrorAction, StorageOption
from exdbsql.schema.model.objects.table_settings import DEFAULT_VALUES
from exdbsql.schema.model.statements.ddl_actions import StorageSetting
from exdbsql.schema.types.collations import is_collation
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.utility_reader import UtilityReader

TableParameters = dict[str, Any]
"""The parameters that a statement gives. Each is a field of `Table` and of `StorageSetting`."""

_PARAMETERS: Final = (
    "fillfactor", "toast_tuple_target", "parallel_workers", "user_catalog_table", "log_autovacuum_min_duration", "oids",
    "deduplicate_items", "buffering", "fastupdate", "gin_pending_list_limit", "pages_per_range", "autosummarize",
    "n_distinct", "n_distinct_inherited", "security_barrier", "security_invoker",
)  # fmt: skip


def read_parameters(reader: UtilityReader, *, any_name: bool = False, further: Iterable[str] = ()) -> dict[str, str]:
    """Consume ``(name [= value], ...)``. Without `any_name`, an unknown name raises ProgrammingError 22023."""
    found = reader.in_parentheses(lambda _: read_parameter(reader, any_name, further))
    return dict(found)


def read_parameter(reader: UtilityReader, any_name: bool, further: Iterable[str]) -> tuple[str, str]:
    """Consume one item of `read_parameters`."""
    token = reader.token()
    name = reader.name("a storage parameter")
    if name == "toast" and reader.accept("."):
        name = reader.name("a storage parameter")
    value = "true"
    if reader.accept("="):
        sign = "-" if reader.accept("-") else ""
        value = sign + reader.value()
    if name not in ("on_conflict", "counters"):  # they can contain a quoted name
        value = value.lower()
    if name == "oids" and value not in ("false", "off", "0"):
        raise reader.unsupported("WITH OIDS", at=token)
    known = *_PARAMETERS, *further
    if not (any_name or name in known or name.startswith(("autovacuum_", "vacuum_"))):
        hint = did_you_mean(name, known)
        raise reader.invalid(f'unrecognized parameter "{name}"', token, sqlstate.INVALID_PARAMETER_VALUE, hint)
    return name, value


def _read_table_parameters(reader: UtilityReader) -> TableParameters:
    """Consume the parameters of a table, and return those that have an effect."""
    token, found = reader.token(), read_parameters(reader, further=_DEFAULTS)
    with reader.locating(token):
        return {name: parse_table_parameter(name, found[name]) for name in _DEFAULTS if name in found}


def parse_table_parameter(name: str, value: str) -> Any:
    """Return the value for the field of `Table`. Raises ProgrammingError 22023."""
    parsers: dict[str, Callable[[str], Any]] = {
        "storage": partial(_choice, "storage", StorageOption, '"auto", "memory", and "disk"'),
        "on_error": partial(_choice, "on_error", ErrorAction, '"abort" and "quarantine"'),
        "on_conflict": parse_policy,
        "strict_conflicts": partial(_boolean, "strict_conflicts"),
        "counters": parse_counters,
    }
    return parsers[name](value)


def _choice(name: str, choices: object, listed: str, value: str) -> str:
    if value not in get_args(choices):
        raise invalid_option(f'invalid value for enum option "{name}": {value}', detail=f"Valid values are {listed}.")
    return value


def _boolean(name: str, value: str) -> bool:
    if value not in ("true", "on", "yes", "1", "false", "off", "no", "0"):
        raise invalid_option(f'invalid value for boolean option "{name}": {value}')
    return value in ("true", "on", "yes", "1")


_DEFAULTS: Final[TableParameters] = {
    "storage": "auto",
    **{
        name: parse_table_parameter(name, DEFAULT_VALUES[name])
        for name in ("on_conflict", "strict_conflicts", "on_error")
    },
    "counters": (),
}


def accept_table_parameters(reader: UtilityReader) -> TableParameters:
    """Consume an optional ``WITH (...)`` of a table."""
    if reader.next_is("with", "oids"):
        raise reader.unsupported("WITH OIDS")
    return _read_table_parameters(reader) if reader.accept("with") else {}


def accept_view_parameters(reader: UtilityReader) -> StorageOption:
    """Consume an optional ``WITH (...)`` of a materialized view, and return its storage option."""
    parameters = accept_table_parameters(reader)
    storage: StorageOption = parameters.pop("storage", "auto")
    for name in _DEFAULTS:
        if name in parameters:
            raise not_distributed(name)
    return storage


def accept_tablespace(reader: UtilityReader, *prefix: str) -> bool:
    """Consume an optional ``TABLESPACE name`` that follows the keywords in `prefix`."""
    if not reader.accept(*prefix, "tablespace"):
        return False
    reader.name("a tablespace name")
    return True


def accept_column_storage(reader: UtilityReader, *prefix: str) -> bool:
    """Consume an optional STORAGE or COMPRESSION clause that follows the keywords in `prefix`."""
    for clause, choices in (("storage", ("plain", "external", "extended", "main")), ("compression", ("pglz", "lz4"))):
        if reader.accept(*prefix, clause):
            reader.expect_one_of(*choices, "default", expected=f"{', '.join(choices).upper()} or DEFAULT")
            return True
    return False


def read_collation_name(reader: UtilityReader) -> str:
    """Consume the name of a collation. Return the stored name of a user-defined one, which need not exist."""
    if (parts := reader.next_name()) and (parts[0] == "pg_catalog" or is_collation(parts[-1])):
        return read_qualified_name(reader, "a collation")
    return reader.entry_name("collations")


def read_collation(reader: UtilityReader, sql_type: SqlType | None = None) -> str | None:
    """Consume an optional COLLATE clause for a column of this type. Return None for the default collation."""
    token = reader.token()
    if not reader.accept("collate"):
        return None
    name = read_collation_name(reader)
    if sql_type is not None and not (sql_type.element or sql_type).is_text:
        raise reader.invalid(f"collations are not supported by type {sql_type}", token, sqlstate.DATATYPE_MISMATCH)
    return None if name == "default" else name


def read_qualified_name(reader: UtilityReader, what: str) -> str:
    """Consume ``[schema.]name`` and return the name."""
    name = reader.name(what)
    return reader.name(what) if reader.accept(".") else name


def accept_column_setting(reader: UtilityReader) -> bool:
    """Consume an optional storage action of ALTER COLUMN."""
    if reader.accept("set", "statistics"):
        if not reader.accept("default"):
            reader.integer("a statistics target")
        return True
    if reader.peek() == "(" and reader.accept_one_of("set", "reset"):
        read_parameters(reader)
        return True
    return accept_column_storage(reader, "set")


def read_table_setting(reader: UtilityReader) -> StorageSetting | None:
    """Consume an optional storage action of ALTER TABLE."""
    if reader.accept("cluster", "on"):
        return StorageSetting(index=reader.name("an index name"))
    if reader.peek() == "(":
        if reader.accept("set"):
            return StorageSetting(**_read_table_parameters(reader))
        if reader.accept("reset"):
            names = read_parameters(reader, further=_DEFAULTS)
            return StorageSetting(**{name: _DEFAULTS[name] for name in names if name in _DEFAULTS})
    fixed = "set logged", "set unlogged", "set without cluster", "set without oids", "set access method heap"
    return StorageSetting() if reader.accept_phrase(fixed) or accept_tablespace(reader, "set") else None
