"""Parses the definition in CREATE TYPE ... AS RANGE."""

from typing import Any

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.routine_names import read_function_parts, support_function
from exdbsql.schema.ddl.storage import read_collation_name, read_qualified_name
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import truncate_name
from exdbsql.schema.lexer.stored_names import bare_name, sibling_name
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS
from exdbsql.schema.types.range_types import SUBTYPES, RangeType
from exdbsql.schema.types.type_names import read_declared_type
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader


def read_range(reader: UtilityReader, name: str) -> RangeType:
    """What follows AS RANGE."""
    options: dict[str, Any] = {}
    for _ in reader.items():
        option = "collation" if reader.accept("collation") else reader.name("an attribute")
        if option in options:
            raise ProgrammingError(REPEATED_OPTION, sqlstate=sqlstate.SYNTAX_ERROR)
        reader.expect("=")
        options[option] = _read_value(reader, option)
    if "subtype" not in options:
        raise ProgrammingError('type attribute "subtype" is required', sqlstate=sqlstate.SYNTAX_ERROR)
    bound, collation = options["subtype"], options.get("collation")
    default_class = {"varchar": "text", "cidr": "inet"}.get(bound, bound) + "_ops"
    if options.get("subtype_opclass", default_class) != default_class:
        raise reader.unsupported(f'operator class "{options["subtype_opclass"]}" in a range type')
    if collation and bound not in ("text", "varchar"):
        message = "range collation specified but subtype does not support collation"
        raise ProgrammingError(message, sqlstate=sqlstate.WRONG_OBJECT_TYPE)
    if collation not in (None, *CODE_POINT_COLLATIONS):
        raise reader.unsupported(f'collation "{collation}" in a range type')
    partner = options.get("multirange_type_name") or sibling_name(name, _multirange_name(bare_name(name)))
    return RangeType(
        name, bound=bound, partner_name=partner, difference=options.get("subtype_diff"), collation=collation
    )


def _multirange_name(name: str) -> str:
    return truncate_name(name.replace("range", "multirange", 1) if "range" in name else f"{name[:52]}_multirange")


def _read_value(reader: UtilityReader, option: str) -> str:
    token = reader.token()
    match option:
        case "subtype":
            subtype = read_declared_type(reader)
            if subtype.definition is None or subtype.definition.short_name not in SUBTYPES:
                raise reader.unsupported(f"a range over the type {subtype}", at=token)
            return subtype.definition.short_name
        case "subtype_diff":
            return support_function(reader, read_function_parts(reader))
        case "subtype_opclass":
            return read_qualified_name(reader, "an operator class")
        case "collation":
            return read_collation_name(reader)
        case "multirange_type_name":
            return reader.entry_name("types", new=True)
        case "canonical":
            raise reader.unsupported("the canonical function of a range type", at=token)
    raise ProgrammingError(f'type attribute "{option}" not recognized', sqlstate=sqlstate.SYNTAX_ERROR)
