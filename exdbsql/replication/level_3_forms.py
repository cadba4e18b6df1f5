"""Finds the types, columns and routines whose stored forms only feature level 3 knows."""

from collections.abc import Iterator
from typing import Any, Final

from exdbsql.schema.base.stored_names import bare_name
from exdbsql.schema.catalogs.declarations import stored_system_relation
from exdbsql.schema.model.dictionary import Dictionary, dictionary_to_wire
from exdbsql.schema.model.parts import changed_entries, parts_of
from exdbsql.schema.model.routine_types import user_type_name
from exdbsql.schema.model.stored_calls import trees
from exdbsql.schema.model.stored_texts import texts_of
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.sql_json import is_sql_json
from exdbsql.schema.syntax.tree import find_all
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.domain_types import Domain, base_and_domain
from exdbsql.schema.types.nested_types import is_plain_domain
from exdbsql.schema.types.range_types import RangeType
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.standard_domains import STANDARD_DOMAIN_OIDS

_NEW_TYPES: Final = ('"char"', "aclitem", "jsonpath", "pg_lsn", "pg_snapshot", "txid_snapshot", "xid8")
_NEW_IN_ROUTINES: Final = (*_NEW_TYPES, "regcollation", "regoper", "regoperator")


def level_3_forms(before: Dictionary, made: Dictionary) -> Iterator[str]:
    """A description of each such form in the entries that have changed."""
    for part, _, _, new in changed_entries(parts_of(before), parts_of(made)):
        if new is None:
            continue
        yield from (f"type {name}" for name in _identifier_types(part, new))
        yield from (name for one in texts_of(part, new) for name in _sql_json(made, one.text))
        declared: list[SqlType | None] = []
        if part == "types":
            declared = [one.domain for one in new.members] if isinstance(new, Composite) else [new]
        elif part == "tables":
            declared = [one.domain for one in new.columns]
        elif part == "routines":
            yield from (one.description for one in new if one.operation)
            arrays = (user_type_name(text) or "" for one in new for text in one.types if text.endswith("[]"))
            yield from (f"type {name}[]" for name in arrays if isinstance(made.types.get(name), Domain))
        yield from (f"type {one.name}" for one in declared if isinstance(one, Domain) and not is_plain_domain(one))
        yield from (f"type {one.name}" for one in declared if isinstance(one, RangeType))


def dictionary_for_client(dictionary: Dictionary) -> dict[str, Any]:
    """The wire form for any client. The third release cannot read these forms, so they go under a key that it ignores."""
    packed = dictionary_to_wire(dictionary, for_client=True)
    if any(level_3_forms(Dictionary(), dictionary)):
        packed["newer"] = {key: packed.pop(key) for key in ("declared_types", "declared_tables") if key in packed}
    return packed


def _identifier_types(part: str, value: Any) -> Iterator[str]:
    """The types of the catalogs that a column or a routine could not have before."""
    if part == "routines":
        for text in (text.removesuffix("[]").removeprefix("pg_catalog.") for one in value for text in one.types):
            name = user_type_name(text) or ""
            if text in _NEW_IN_ROUTINES or name in STANDARD_DOMAIN_OIDS or stored_system_relation(name):
                yield text
    types = value.column_types if part == "tables" else [base_and_domain(value)[0]] if part == "types" else ()
    yield from (one.name for t in types for one in t.scalar_types if one.is_oid_alias or one.name in _NEW_TYPES)


def _sql_json(made: "Dictionary", text: str) -> Iterator[str]:
    """The SQL/JSON functions in a stored text. Earlier levels read ``json(x)`` as a cast."""
    for _, tree in trees(text) if "json" in text else ():
        for call in filter(is_sql_json, find_all(tree, nodes.Call)):
            if call.json is not None or call.name not in ("json", *map(bare_name, made.routines)):
                yield call.name.upper()
