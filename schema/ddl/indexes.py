"""Parses the statements on indexes: the method, key parts, operator classes, sort order, options and WHERE.

The engine checks the method and the classes (:mod:`exdbsql.engine.mvcc.indexing.index_methods`).
"""

from exdbsql.schema.ddl.names import (
    read_column_names,
    read_dropped,
    read_if_exists,
    read_if_not_exists,
    read_relation_name,
    read_table_name,
)
from exdbsql.schema.ddl.storage import (
    accept_column_setting,
    accept_tablespace,
    read_collation_name,
    read_parameters,
    read_qualified_name,
)
from exdbsql.schema.ddl.unsupported import unsupported_action
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.model.objects.table import BUILT_IN_METHODS, IndexColumn, IndexDef
from exdbsql.schema.model.printing.printer import options_sql
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.table_rules import require_key_column
from exdbsql.schema.model.text.expressions import check_expression
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.collations import is_collation
from exdbsql.schema.types.utility_reader import UtilityReader


def read_index_statement(reader: UtilityReader) -> ddl.DdlStatement | None:
    """The next statement if it is one of this module's. Otherwise nothing is consumed."""
    if (unique := reader.accept("create", "unique", "index")) or reader.accept("create", "index"):
        return _read_create(reader, unique=unique)
    if reader.accept("drop", "index"):
        reader.accept("concurrently")
        return ddl.DropIndex(*read_dropped(reader, read_relation_name))
    return _read_alter(reader) if reader.accept("alter", "index") else None


def _read_alter(reader: UtilityReader) -> ddl.DdlStatement:
    if_exists, name = read_if_exists(reader), read_relation_name(reader)
    if reader.accept("rename", "to"):
        return ddl.AlterIndex(name, reader.name(), if_exists)
    if reader.accept("attach", "partition"):
        return ddl.AttachIndex(name, read_relation_name(reader))
    if reader.peek() == "(" and (verb := reader.accept_one_of("set", "reset")):
        given = tuple((key, value if verb == "set" else None) for key, value in read_parameters(reader).items())
        return ddl.AlterIndex(name, bare_name(name), if_exists, given)
    if reader.accept("alter"):
        reader.accept("column")
        reader.integer("a column number")
        if not accept_column_setting(reader):
            raise reader.error(expected="SET STATISTICS")
    elif not accept_tablespace(reader, "set"):
        raise unsupported_action(reader, "ALTER INDEX")
    return ddl.NoEffect("ALTER INDEX", None if if_exists else name)


def _read_create(reader: UtilityReader, *, unique: bool) -> ddl.CreateIndex:
    concurrently = reader.accept("concurrently")
    if_not_exists = read_if_not_exists(reader)
    name = "" if reader.next_is("on") and not if_not_exists else reader.name("an index name")
    reader.expect("on")
    only = reader.next_is("only")
    table = read_table_name(reader)
    method = read_index_method(reader, unique=unique) if reader.accept("using") else "btree"
    columns: tuple[IndexColumn, ...] = ()
    for _ in reader.items():
        columns += (read_index_column(reader, table, columns),)
    include = read_column_names(reader) if reader.accept("include") else ()
    nulls_equal = reader.accept("nulls", "not", "distinct")
    reader.accept("nulls", "distinct")
    options = read_parameters(reader, any_name=method not in BUILT_IN_METHODS) if reader.accept("with") else {}
    accept_tablespace(reader)
    condition = None
    if reader.accept("where"):
        condition = reader.parsed(reader.skip_until(), check_expression, table, None, "index predicates")
    index = IndexDef(name, table, columns, unique, condition, include, nulls_equal, method, tuple(options.items()))
    if method == "btree":
        index = replace(index.as_btree(), options=index.options)
    return ddl.CreateIndex(index, if_not_exists, concurrently, tuple(one.operator_class for one in columns), only=only)


def read_index_column(reader: UtilityReader, table: str, before: tuple[IndexColumn, ...] = ()) -> IndexColumn:
    """One part of a key, which follows those in `before`."""
    token = reader.token()
    name, expression = "", read_key_expression(reader, table, "index expressions")
    if expression is None:
        name = reader.name("a column")
        with reader.locating(token):
            # Whether the column exists is for the dictionary to say; that it comes once is seen here.
            require_key_column(name, (name,), [column.name for column in before])
    collation = read_collation_name(reader) if reader.accept("collate") else None
    operator_class, class_sql = _read_operator_class(reader)
    descending, nulls_swapped = _read_direction(reader)
    part = IndexColumn(name, descending, expression, nulls_swapped, operator_class, class_sql)
    return (
        replace(part, inert_collation=collation)
        if is_collation(collation or "")
        else replace(part, collation=collation)
    )


def read_key_expression(reader: UtilityReader, table: str, place: str) -> str | None:
    """Consume an expression in parentheses or a call of a function, if one comes next."""
    if reader.key != "(" and reader.peek() not in ("(", "."):
        return None
    start = reader.start
    if reader.key != "(":
        reader.take()
        if reader.accept("."):
            reader.take()
    reader.inside_parentheses()
    return reader.parsed((start, reader.end), check_expression, table, None, place)


def _read_direction(reader: UtilityReader) -> tuple[bool, bool]:
    """Whether DESC is said, and whether NULLs are to sort at the opposite end from the default brings."""
    direction = reader.accept_one_of("asc", "desc")
    descending = direction == "desc"
    if reader.accept("nulls"):
        end = reader.expect_one_of("first", "last", expected="FIRST or LAST")
        return descending, (end == "first") is not descending
    return descending, False


def read_index_method(reader: UtilityReader, *, unique: bool) -> str:
    """What follows USING. A unique index is always a btree index."""
    token = reader.token()
    method = reader.name("an index method")
    if unique and method not in ("btree", "hash"):
        raise reader.unsupported(f'a unique index with index method "{method}"', at=token)
    return "btree" if unique else method


def _read_operator_class(reader: UtilityReader) -> tuple[str | None, str]:
    """The name of the class, and its DDL with the parameters."""
    token = reader.token()
    if reader.key in (END, ",", ")", "asc", "desc", "nulls", "with"):
        return None, ""
    name = read_qualified_name(reader, "an operator class")
    if not name.endswith("_ops"):
        raise reader.unsupported(f'operator class "{name}"', at=token)
    if not reader.next_is("("):
        return name, quote_name(name)
    return name, f"{quote_name(name)} {options_sql(read_parameters(reader, any_name=True).items())}"
