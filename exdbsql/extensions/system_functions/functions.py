"""Turns the declarations into overloads."""

from collections.abc import Callable, Iterator
from functools import partial
from pkgutil import resolve_name
from typing import Any, Final, NamedTuple

from exdbsql.engine.query.functions.monitoring_functions import activity_function
from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function, Poly
from exdbsql.extensions import system_functions as declarations
from exdbsql.extensions.system_functions.privileges import has_privilege
from exdbsql.extensions.system_functions.queries import query_rows, query_value
from exdbsql.schema.catalogs.column_types import column_type
from exdbsql.schema.catalogs.declarations import relations_in
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.pseudo_types import VOID
from exdbsql.schema.types.sql_types import BOOLEAN, OID, TEXT, SqlType


class _Signature(NamedTuple):
    name: str
    args: tuple[Any, ...]
    result: SqlType
    columns: tuple[tuple[str, SqlType], ...] | None = None


def _call_slots(method: str, fixed: tuple[bool, ...], transaction: Any, *values: Any) -> Any:
    """Call a method of `SessionSlots` once, even if the node runs the statement again."""
    settings = transaction and transaction.given_values.settings
    if settings is None or settings.activity is None:
        raise NotSupportedError("replication slots are not available in this context")
    slots = settings.activity.slots
    slots.require_attribute()
    return slots.session.coordination.call(transaction, "run_once", getattr(slots, method), *fixed, *values)


def _type(name: str) -> SqlType:
    return VOID if name == "void" else column_type(name)


def _parsed(text: str) -> _Signature:
    name, _, rest = text.partition("(")
    arguments, _, result = rest.partition(") ")
    args = tuple(Poly.ANY if one.startswith("any") else _type(one) for one in arguments.split(", ") if one)
    if " " not in result:
        return _Signature(name, args, _type(result))
    columns = tuple((column, _type(kind)) for column, kind in map(str.split, result.split(",")))
    return _Signature(name, args, columns[0][1], columns)


def _slots(args: tuple[Any, ...]) -> str:
    return "".join(f"{{{at}}}, " for at in range(len(args)))


def _calling(signature: _Signature, function: Callable[..., Any]) -> Function:
    """Only a volatile function may run a query."""
    name, args, result, columns = signature
    template, names = f"called(txn, {_slots(args)})", (("called", function),)
    return Function(name, args, result, template, names=names, nullable=True, rows=columns, volatility="volatile")


def _querying(signature: _Signature, sql: str) -> Function:
    return _calling(signature, partial(query_rows if signature.columns else query_value, sql, signature.args))


def _constant(text: str, value: object) -> Function:
    name, args, result, _ = _parsed(text)
    template = f"({'{all}, ' if '...' in text else _slots(args)}{value!r},)[-1]"
    return Function(name, args, result, template, variadic="..." in text, least=1, nullable=True, volatility="stable")


def _of_session(text: str, method: str) -> Function:
    name, args, result, columns = _parsed(text)
    return activity_function(name, args, columns or result, method, nullable=True, volatility="volatile")


def _of_slots(text: str, method: tuple[str, tuple[bool, ...]]) -> Function:
    function = _calling(_parsed(text), partial(_call_slots, *method))
    has_options = method[0] == "changes"
    return (
        replace(function, template="called(txn, {all})", variadic=True, least=3, strict=False)
        if has_options
        else function
    )


def _in_python() -> Iterator[Function]:
    for module, texts in declarations.IN_PYTHON.items():
        for one in map(_parsed, texts):
            yield _calling(one, resolve_name(f"{__package__}.{module}:{one.name.lstrip('_')}"))


def _statistics() -> Iterator[Function]:
    for (prefix, view, key), words in declarations.STATISTICS.items():
        types = {one.name: one.type for one in relations_in("pg_catalog")[view].attributes}
        args, condition = ((types[key],), f"{key} = $1") if key else ((), "true")
        for word in words.split():
            name, column = prefix + word.partition("=")[0], word.rpartition("=")[2]
            sql = f"SELECT {column} FROM pg_catalog.{view} WHERE {condition}"
            yield _querying(_Signature(name, args, types[column]), sql)


def _inquiries() -> Iterator[Function]:
    for name, (_, catalog, *_) in declarations.UNGRANTED.items():
        for role in ((), (TEXT,), (OID,)):
            for target in (TEXT, OID) if catalog else (TEXT,):
                yield _calling(_Signature(name, (*role, target, TEXT), BOOLEAN), partial(has_privilege, name))


MODULE: Final = Module(
    functions=[
        *(_constant(*entry) for entry in declarations.CONSTANTS.items()),
        *(_of_session(*entry) for entry in declarations.OF_SESSION.items()),
        *(_querying(_parsed(text), sql) for text, sql in declarations.QUERIES.items()),
        *(_of_slots(*entry) for entry in declarations.OF_SLOTS.items()),
        *_in_python(),
        *_statistics(),
        *_inquiries(),
    ]
)
