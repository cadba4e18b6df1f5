"""Refuses or drops the objects that are in the way of an import."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import ProgrammingError
from exdbsql.shell.importing.loading.target import RELATIONS_SQL, Target
from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.objects import RELATIONS, TYPES, SchemaObject
from exdbsql.shell.importing.steps import Name, Omission
from exdbsql.shell.importing.translation.names import literal, qualified


def in_current_schema(target: Target, objects: Sequence[SchemaObject]) -> list[SchemaObject]:
    """Qualifies the names, so that they do not match objects later in the search path."""
    schema = target.value("SELECT current_schema()")
    return [item._replace(name=Name(item.name.schema or schema, item.name.name)) for item in dict.fromkeys(objects)]


def refuse_existing(target: Target, objects: Sequence[SchemaObject]) -> None:
    """Raises 42P07 if the target has one of the relations or types."""
    if found := [str(item) for item in objects if _exists(target, item)]:
        more = f" and {len(found) - 5} more" if len(found) > 5 else ""
        raise ProgrammingError(
            f"the target already has {', '.join(found[:5])}{more}",
            sqlstate=states.DUPLICATE_TABLE,
            hint="Use --replace to overwrite, --data-only to fill empty tables, or --append to add rows.",
        )


@contextmanager
def replacing(target: Target, objects: Sequence[SchemaObject]) -> Iterator[None]:
    """Drops the objects. After the block has created them again, compares who can use them."""
    secured, granted = _secured_tables(target) & {item.name for item in objects}, _grants(target)
    _drop(target, objects)
    yield
    _keep_secured(target, secured)
    _note_lost_grants(target, granted)


def _drop(target: Target, objects: Sequence[SchemaObject]) -> None:
    """Drops the objects without CASCADE. A drop that has to wait for another one runs again."""
    tables = [item for item in objects if item.kind == "table" and _exists(target, item)]
    pending = [
        f"DROP {item.kind} IF EXISTS {qualified(item.name)}{item.arguments}"
        for item in reversed(objects)
        if item.kind != "table"
    ]
    if tables:
        pending.insert(0, "DROP TABLE " + ", ".join(qualified(table.name) for table in tables))
        _refuse_other_partitions(target, tables)
        _refuse_node_local(target, tables)
    while pending:
        refused = {sql: error for sql in pending if (error := target.attempt(sql)) is not None}
        if len(refused) == len(pending):
            error = refused[pending[0]]
            if error.sqlstate == states.DEPENDENT_OBJECTS_STILL_EXIST:
                error.hint = "--replace drops only what the source has. With --data-only it replaces only the rows."
            raise error
        pending = list(refused)


def _secured_tables(target: Target) -> set[Name]:
    """Returns the tables with row-level security."""
    return {Name(*row) for row in target.query(f"SELECT nspname, relname FROM {RELATIONS_SQL} WHERE relrowsecurity")}


def _keep_secured(target: Target, before: set[Name]) -> None:
    """Enables row-level security on the replaced tables that had it, because default privileges could open them."""
    for name in sorted(map(qualified, before - _secured_tables(target))):
        target.query(f"ALTER TABLE {name} ENABLE ROW LEVEL SECURITY")
        target.omissions.append(
            Omission(f"table {name}", "keeps row-level security, but not its former policies", Finding.LOST_RULE)
        )


def _grants(target: Target) -> set[tuple[str, str]]:
    """Returns the relations with each privilege on them, except the owner's."""
    rows = target.query(
        "SELECT nspname, relname, grantee || ' ' || privilege_type "
        f"FROM {RELATIONS_SQL}, aclexplode(relacl) WHERE grantee <> relowner "
        "UNION ALL SELECT nspname, relname, grantee || ' ' || privilege_type || ' ' || attname "
        f"FROM {RELATIONS_SQL} JOIN pg_attribute ON attrelid = c.oid, aclexplode(attacl)"
    )
    return {(qualified(Name(schema, name)), privilege) for schema, name, privilege in rows}


def _note_lost_grants(target: Target, before: set[tuple[str, str]]) -> None:
    """Lists the replaced relations that a role can no longer use as before."""
    for name in sorted({name for name, _ in before - _grants(target)}):
        target.omissions.append(
            Omission(name, "has lost its former grants; --data-only keeps them", Finding.LOST_PRIVILEGES)
        )


def _refuse_node_local(target: Target, tables: Sequence[SchemaObject]) -> None:
    for table in tables:
        if target.is_node_local(table.name):
            raise ProgrammingError(
                f"{table} is LOCAL or DISTRIBUTED, so --replace would drop the rows of every node",
                sqlstate=states.WRONG_OBJECT_TYPE,
                hint="Drop it, or add --data-only to replace only the rows of this node.",
            )


def _refuse_other_partitions(target: Target, tables: Sequence[SchemaObject]) -> None:
    """DROP TABLE takes the partitions along, even without CASCADE."""
    oids = {target.oid(table.name) for table in tables}
    for parent, child, name in target.query("SELECT inhparent, inhrelid, inhrelid::regclass::text FROM pg_inherits"):
        if parent in oids and child not in oids:
            raise ProgrammingError(
                f"--replace would drop the partition {name}, which the source does not have",
                sqlstate=states.DEPENDENT_OBJECTS_STILL_EXIST,
                hint="Drop or detach it, or add --data-only to replace only the rows.",
            )


def _exists(target: Target, item: SchemaObject) -> bool:
    if item.kind in TYPES:
        return bool(target.value(f"SELECT to_regtype({literal(qualified(item.name))}) IS NOT NULL"))
    return item.kind in RELATIONS and target.oid(item.name) is not None
