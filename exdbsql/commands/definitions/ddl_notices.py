"""The notices and warnings of DDL that has succeeded.

IF EXISTS and IF NOT EXISTS cause a notice for each object that the statement leaves alone. A warning names a result
that differs from what the user may expect.
"""

from collections.abc import Container, Iterable, Iterator, Sequence

from exdbsql.commands.definitions.routine_ddl import routine_notices
from exdbsql.engine.ddl.definition_changes import only_renames
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.schema import sqlstate as states
from exdbsql.schema.changes.schema_objects import described_object
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, split_name, without_prefixes
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS
from exdbsql.schema.model.names.routine_lookup import support_functions
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.schema_objects import PARTS
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.statements import ddl_actions as actions
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.notices import Notice


def ddl_notices(statement: ddl.DdlStatement, before: Dictionary, after: Dictionary) -> Iterator[Notice]:
    """The notices of a statement that has succeeded, given the session's definitions before and after it."""
    yield from routine_notices(statement, before)
    yield from _difference_warnings(statement, before, after)
    match statement:
        case ddl.CreateTable(table=table, if_not_exists=True):
            yield from _existing_relation(table.name, before)
        case ddl.CreateIndex(index=index, if_not_exists=True):
            yield from _existing_relation(index.name, before)
        case ddl.CreateSequence(name=name, if_not_exists=True):
            yield from _existing_relation(name, before)
        case ddl.CreateSchema(name=name, if_not_exists=True) if name in before.schemas:
            yield _exists(f'schema "{name}"', states.DUPLICATE_SCHEMA)
        case ddl.CreateExtension(name=name, if_not_exists=True) if name in before.extensions:
            yield _exists(f'extension "{bare_name(name)}"', states.DUPLICATE_OBJECT)
        case ddl.CreateObject(kind=kind, definition=made) if made.name in getattr(before, PARTS[kind]):
            yield _exists(described_object(kind, made.name), states.DUPLICATE_OBJECT)
        case ddl.DropObject(kind=kind, names=names, if_exists=True):
            yield from _absent(OPTIONAL_PARTS[PARTS[kind]].noun, names, getattr(before, PARTS[kind]))
        case ddl.DropExtension(names=names, if_exists=True):
            yield from _absent("extension", names, before.extensions)
        case ddl.AlterType(name=name, action=ddl.AddLabel(label=label, if_not_exists=True)):
            if before.types.get(name) == after.types.get(name):
                yield _exists(f'enum label "{label}"', states.DUPLICATE_OBJECT)
        case ddl.AlterTable(name=name, actions=steps) if name in before.tables:
            yield from _skipped_actions(steps, before.tables[name])
            may_lose = not {actions.SetReplicaIdentity, actions.SetNotNull}.isdisjoint(map(type, steps))
            if may_lose and after.replica_identities.get(name) == ("i", None):
                detail = "Its index must be a unique one on NOT NULL columns, and neither partial nor deferrable."
                yield Notice(f'WARNING: table "{bare_name(name)}" has no replica identity', detail=detail)
        case (
            ddl.AlterTable(name=name, if_exists=True)
            | ddl.AlterIndex(name=name, if_exists=True)
            | ddl.AlterSequence(name=name, if_exists=True)
            | ddl.AlterView(name=name, if_exists=True)
            | ddl.SetViewOptions(name=name, if_exists=True)
            | ddl.SetSchema(name=name, if_exists=True)
        ):
            yield from _absent("relation", [name], before.relation_names())
        case (
            ddl.DropTable(names=names, if_exists=True)
            | ddl.DropIndex(names=names, if_exists=True)
            | ddl.DropSequence(names=names, if_exists=True)
            | ddl.DropView(names=names, if_exists=True)
        ):
            yield from _absent(ddl.command_tag(statement).removeprefix("DROP ").lower(), names, before.relation_names())
        case ddl.DropType(names=names, if_exists=True):
            yield from _absent("type", names, before.types)
        case ddl.DropSchema(names=names, if_exists=True):
            yield from _absent("schema", names, before.schemas)
        case ddl.DropDatabase(name=name, if_exists=True):
            yield from _absent("database", [name], before.database_names())


def _existing_relation(name: str, before: Dictionary) -> Iterator[Notice]:
    if name in before.relation_names():
        yield _exists(f'relation "{bare_name(name)}"', states.DUPLICATE_TABLE)


def _skipped_actions(steps: Sequence[actions.AlterAction], table: Table) -> Iterator[Notice]:
    """PostgreSQL runs the drops of a statement before its additions."""
    columns, of_table = set(table.column_names), f'of relation "{bare_name(table.name)}"'
    for step in steps:
        match step:
            case actions.DropColumn(name=name) if name in columns:
                columns.remove(name)
            case actions.DropColumn(name=name, if_exists=True):
                yield _missing(f'column "{name}" {of_table}')
            case actions.DropConstraint(name=name, if_exists=True):
                if bare_name(name) not in map(bare_name, table.constraint_names):
                    yield _missing(f'constraint "{bare_name(name)}" {of_table}')
    for step in steps:
        if isinstance(step, actions.AddColumn):
            if step.column.name in columns:
                yield _exists(f'column "{step.column.name}" {of_table}', states.DUPLICATE_COLUMN)
            columns.add(step.column.name)


def _absent(kind: str, names: Iterable[str], known: Container[str]) -> Iterator[Notice]:
    return (_missing(f'{kind} "{bare_name(name)}"') for name in names if name not in known)


def _missing(what: str) -> Notice:
    return Notice(f"NOTICE: {what} does not exist, skipping")


def _exists(what: str, sqlstate: str) -> Notice:
    return Notice(without_prefixes(f"NOTICE: {what} already exists, skipping"), sqlstate)


def _difference_warnings(statement: ddl.DdlStatement, before: Dictionary, after: Dictionary) -> Iterator[Notice]:
    """Warn of DDL after which a table stores other data than in PostgreSQL (docs/reference/wrong-results.md)."""
    match statement:
        case ddl.CreateTable(Table(name=name)):
            retyped = set[str]()
        case ddl.AlterTable(name, steps) if not only_renames(statement):
            retyped = {one.name for one in steps if isinstance(one, actions.SetType)}
        case ddl.CreateRoutine(routine):
            for made in after.routines.get(routine.name, ()):
                if made not in before.routines.get(routine.name, ()):
                    yield from _ambiguous_functions(after, made)
            return
        case _:
            return
    if (table := after.tables.get(name)) is None:
        return
    old = before.tables.get(name)
    columns = old.column_names if old else ()
    for column in table.columns:
        if (column.type.element or column.type).trimmed and (column.name not in columns or column.name in retyped):
            yield _warning(f'column "{column.name}" does not keep trailing spaces', "Use text, or char with a length.")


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
