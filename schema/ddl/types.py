"""Parses the statements on types. Base types are not supported."""

from typing import Any, Final

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.type_rules import require_new_type
from exdbsql.schema.ddl.domains import read_alter_domain, read_create_domain
from exdbsql.schema.ddl.names import read_cascade, read_dropped, read_if_exists, read_if_not_exists, read_relation_name
from exdbsql.schema.ddl.routine_names import read_function_parts, support_function
from exdbsql.schema.ddl.storage import read_collation, read_collation_name, read_qualified_name
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.lexer.identifiers import truncate_name
from exdbsql.schema.lexer.stored_names import bare_name, sibling_name
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.sqlstate import DUPLICATE_COLUMN, INVALID_TABLE_DEFINITION
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS
from exdbsql.schema.types.composite_types import Attribute, composite_type
from exdbsql.schema.types.enum_types import check_labels
from exdbsql.schema.types.nested_types import attribute
from exdbsql.schema.types.pseudo_types import is_pseudo, read_routine_type
from exdbsql.schema.types.range_types import SUBTYPES, RangeType
from exdbsql.schema.types.sql_types import TEXT, enum_type
from exdbsql.schema.types.type_names import read_declared_type
from exdbsql.schema.types.utility_reader import REPEATED_OPTION, UtilityReader

_VERBS: Final = ("add", "drop", "alter")


def read_type_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    is_domain = reader.peek() == "domain"
    kind = "domain" if is_domain else "type"
    if reader.accept("create", kind):
        return read_create_domain(reader) if is_domain else _read_create(reader)
    if reader.accept("alter", kind):
        return read_alter_domain(reader) if is_domain else _read_alter(reader)
    if reader.accept("drop", kind):
        return (ddl.DropDomain if is_domain else ddl.DropType)(*read_dropped(reader, read_relation_name))
    return None


def _read_create(reader: UtilityReader) -> ddl.CreateType:
    """What follows CREATE TYPE. Raises ProgrammingError 42710, 42602, 23505 with the place of a wrong name or label."""
    token = reader.token()
    name = read_relation_name(reader)
    with reader.locating(token):
        require_new_type(name)
    if reader.peek() == "(" and reader.accept("as"):
        return ddl.CreateType(composite_type(name, _read_attributes(reader)))
    if reader.accept("as", "range"):
        return ddl.CreateType(read_range(reader, name))
    if not reader.accept("as", "enum"):
        raise reader.unsupported("a type other than an enum, a range or a composite type")
    labels: list[str] = []
    for token in reader.items(may_be_empty=True):
        with reader.locating(token):
            labels.append(_read_label(reader))
            check_labels(labels)
    return ddl.CreateType(enum_type(name, labels))


def _read_alter(reader: UtilityReader) -> ddl.AlterType:
    """What follows ALTER TYPE."""
    name = read_relation_name(reader)
    if reader.accept("add", "value"):
        if_not_exists = read_if_not_exists(reader)
        label = _read_label(reader)
        side = reader.accept_one_of("before", "after")
        neighbour = None if side is None else _read_label(reader)
        return ddl.AlterType(name, ddl.AddLabel(label, if_not_exists, neighbour, side == "before"))
    if reader.accept("rename", "value"):
        label = _read_label(reader)
        reader.expect("to")
        return ddl.AlterType(name, ddl.RenameLabel(label, _read_label(reader)))
    if reader.accept("rename", "to"):
        return ddl.AlterType(name, ddl.RenameType(reader.name("a type name")))
    if reader.accept("rename", "attribute"):
        old = reader.name("an attribute name")
        reader.expect("to")
        change = ddl.AttributeChange("rename", old, Attribute(reader.name("a new name"), TEXT))
        reader.accept_one_of("cascade", "restrict")
        return ddl.AlterType(name, ddl.ChangeAttributes((change,)))
    if any(reader.next_is(verb, "attribute") for verb in _VERBS):
        changes = reader.list_of(_read_change)
        return ddl.AlterType(name, ddl.ChangeAttributes(tuple(changes)))
    token = reader.token()
    if token is None:
        raise reader.error(expected="ADD, DROP, ALTER or RENAME")
    raise reader.unsupported(f"ALTER TYPE ... {token.value.upper()}")


def _read_attributes(reader: UtilityReader) -> list[Attribute]:
    reader.expect("(")
    found: dict[str, Attribute] = {}
    while not reader.accept(")"):
        if found:
            reader.expect(",")
        token, name = reader.token(), reader.name("an attribute name")
        if name in found:
            raise reader.invalid(f'column "{name}" specified more than once', token, DUPLICATE_COLUMN)
        found[name] = _read_attribute(reader, name)
    return list(found.values())


def _read_attribute(reader: UtilityReader, name: str) -> Attribute:
    token, declared = reader.token(), read_routine_type(reader)
    if is_pseudo(declared):
        raise reader.invalid(f'column "{name}" has pseudo-type {declared}', token, INVALID_TABLE_DEFINITION)
    made, token = attribute(name, declared), reader.token()
    collation = read_collation(reader, made.type) or (made.domain.collation if made.domain else None)
    if collation not in (None, *CODE_POINT_COLLATIONS):
        raise reader.unsupported(f'COLLATE "{collation}" in a composite type', at=token)
    return made._replace(collation=collation)


def _read_change(reader: UtilityReader) -> ddl.AttributeChange:
    verb = reader.expect_one_of(*_VERBS, expected="ADD, DROP or ALTER")
    reader.expect("attribute")
    if_exists = verb == "drop" and read_if_exists(reader)
    name = reader.name("an attribute name")
    if verb == "alter":
        reader.accept("set", "data")
        reader.expect("type")
    new = None if verb == "drop" else _read_attribute(reader, name)
    return ddl.AttributeChange(verb, name, new, if_exists, read_cascade(reader))


def _read_label(reader: UtilityReader) -> str:
    return reader.string("a label in single quotes")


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
