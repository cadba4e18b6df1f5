"""Warns of DDL after which a table stores other data than in PostgreSQL (docs/reference/stored-data.md)."""

from collections import Counter
from collections.abc import Iterator

from exdbsql.engine.ddl.definition_changes import only_renames
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.relative_dates import has_dates, stays_relative
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, split_name
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.routine_lookup import support_functions
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.statements.ddl_actions import SetType
from exdbsql.schema.model.statements.ddl_statements import AlterTable, CreateRoutine, CreateTable, DdlStatement
from exdbsql.schema.notices import Notice


def difference_warnings(statement: DdlStatement, before: Dictionary, after: Dictionary) -> Iterator[Notice]:
    """The warnings of a statement that has succeeded."""
    match statement:
        case CreateTable(Table(name=name)):
            retyped = Counter[str]()
        case AlterTable(name, actions) if not only_renames(statement):
            retyped = Counter(one.name for one in actions if isinstance(one, SetType))
        case CreateRoutine(routine):
            for made in after.routines.get(routine.name, ()):
                if made not in before.routines.get(routine.name, ()):
                    yield from _ambiguous_functions(after, made)
            return
        case _:
            return
    if (table := after.tables.get(name)) is None:
        return
    old = before.tables.get(name)
    columns = {one.name: one for one in old.columns} if old else {}
    for column in table.columns:
        subject, former = f'column "{column.name}"', columns.get(column.name)
        if retyped[column.name] > 1:
            yield _warning(f"the second change of {subject} has read the result of the first", "Use one USING clause.")
        if (column.type.element or column.type).trimmed and (former is None or retyped[column.name]):
            yield _warning(f"{subject} does not keep trailing spaces", "Use text, or char with a length.")
        if (former is None or former.default != column.default) and (word := _relative_date(after, table, column)):
            hint = "Write now() or current_date for this, and a date for a fixed value."
            yield _warning(f"the default of {subject} reads '{word}' at each use", hint)
    keys = {key.name for key in old.foreign_keys} if old else ()
    for key in table.foreign_keys:
        for side in (table, after.tables.get(key.parent, table)):
            if key.name not in keys and not side.enforces_references:
                text = f'foreign key "{bare_name(key.name)}" is not enforced for changes of "{bare_name(side.name)}"'
                yield _warning(text, "Run ENABLE TRIGGER ALL on that table.")
                break


def _ambiguous_functions(dictionary: Dictionary, routine: Routine) -> Iterator[Notice]:
    for field, function in support_functions(dictionary, routine).items():
        _, schema, name = split_name(function.name)
        built_in = (", ".join(one.args) for folder, _, one in REGISTRY.named(name) if not (folder and folder.version))
        is_exact = routine.qualifier(field) or (routine.operation and schema != PUBLIC_SCHEMA)
        if function.signature in built_in and not is_exact:
            text = f"the {routine.kind} may confuse {schema}.{name}({function.signature}) with the built-in function"
            yield _warning(text, "Give your function another name.")


def _warning(text: str, hint: str) -> Notice:
    return Notice(f"WARNING: {text}, unlike in PostgreSQL", hint=hint)


def _relative_date(dictionary: Dictionary, table: Table, column: Column) -> str | None:
    text = column.default or ""
    if not any(one.kind is TokenKind.STRING and stays_relative(one.value) for one in scan(text)):
        return None
    stored = StoredText(text, "default", table, column.name)
    bound = BoundDefinition(stored, dictionary, Author(Names(dictionary, STORED_PATH)))
    dates = (bound.token(start).value for start, kind in bound.log.constants.items() if has_dates(kind))
    return next(filter(stays_relative, dates), None)
