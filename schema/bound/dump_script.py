"""Prints the definitions of one database for a SQL dump, as statements before and after the rows.

Unlike :mod:`exdbsql.schema.model.script`, the text has ordinary names, and includes owners and privileges.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final

from exdbsql.schema.bound.binder import shown_entry
from exdbsql.schema.bound.dump_settings import DUMP_HEADER, TABLE_SETTINGS
from exdbsql.schema.bound.edges import NORMAL, edges_of
from exdbsql.schema.bound.refs import whole_of
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, bare_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.optional_parts import OPTIONAL_PARTS
from exdbsql.schema.model.entries.parts import value_of
from exdbsql.schema.model.entries.stored_texts import TEXT_PARTS
from exdbsql.schema.model.names.search_path import Names, SearchPath
from exdbsql.schema.model.objects.access import (
    BUILT_IN,
    PUBLIC,
    ROUTINE_KINDS,
    SUPERUSER,
    Access,
    Grant,
    ObjectKey,
    initial_acl,
)
from exdbsql.schema.model.objects.built_ins import BuiltIn
from exdbsql.schema.model.objects.event_triggers import event_trigger_sql
from exdbsql.schema.model.objects.extensions import create_extension_sql
from exdbsql.schema.model.objects.large_objects import PAGE_BYTES, LargeObject
from exdbsql.schema.model.objects.table import Check, CommentKey, Table, TableKind
from exdbsql.schema.model.printing.printer import add_foreign_key_sql
from exdbsql.schema.model.printing.routine_printer import quoted_body, routine_name_sql
from exdbsql.schema.model.script import (
    Item,
    deepest_first,
    dictionary_sql,
    in_order,
    publications_sql,
    shared_constraint_names,
    tables_in_order,
    triggers_sql,
)
from exdbsql.schema.structures.persistent_map import PersistentMap
from exdbsql.schema.types.domain_types import Domain, DomainCheck
from exdbsql.schema.types.nested_types import user_types

_PUT_BYTES: Final = 256 * 1024
_KINDS_IN_GRANT: Final = {"VIEW": "TABLE", "AGGREGATE": "FUNCTION"}


class DumpScript:
    """The statements of a dump.

    Attributes:
        names: the names as the script writes them.
        tables: the tables in the order in which their rows can be loaded.
    """

    def __init__(self, dictionary: Dictionary, database: str) -> None:
        self.names = Names(dictionary, SearchPath(database, (PUBLIC_SCHEMA,)))
        self._database = database
        parts = ("tables", "indexes", "types", "sequences", "views", "routines", "triggers")
        optional = (name for name, part in OPTIONAL_PARTS.items() if part.is_definition)
        own: dict[str, Any] = {part: self._own(getattr(dictionary, part)) for part in (*parts, *optional)}
        for part in own.keys() & {*TEXT_PARTS, "statistics"}:
            own[part] = {name: shown_entry(part, value, self.names) for name, value in own[part].items()}
        self._dictionary = type(dictionary)(**own, schemas=frozenset(), databases=PersistentMap())
        stored = {name: _loadable(table) for name, table in own["tables"].items() if table.query is None}
        self.tables, _ = tables_in_order(stored)
        self._domains = _loadable_domains(self._dictionary)

    def _own(self, objects: Mapping[str, Any]) -> dict[str, Any]:
        return {name: made for name, made in sorted(objects.items()) if split_name(name)[0] == self._database}

    def before_rows(self) -> Iterator[str]:
        """Schemas, extensions, types, routines, sequences, tables, indexes and views."""
        yield from DUMP_HEADER
        yield from ["SET check_function_bodies = off;"] * bool(self._dictionary.routines)
        # Syntax such as NULLIF cannot qualify its operator, which is always a built-in one in a stored text.
        yield from ["SET exdbsql.check_implied_operators = off;"] * self.names.has_operators
        yield "BEGIN;"  # a cluster accepts a unique index on a LOCAL or DISTRIBUTED table only with its table
        yield from TABLE_SETTINGS
        schemas = self.names.schemas
        if PUBLIC_SCHEMA not in schemas:
            yield "DROP SCHEMA public;"
        yield from (f"CREATE SCHEMA {quote_name(name)};" for name in sorted(schemas) if name != PUBLIC_SCHEMA)
        for extension in sorted(self._own(self.names.dictionary.extensions).values()):
            yield from create_extension_sql(extension, stored=False)
        own = self._dictionary
        tables = own.tables.updated((table.name, table) for table in self.tables)
        created = replace(own, tables=tables, types=own.types.updated(self._domains))
        script = dictionary_sql(created, with_triggers=False, reordered=partial(self._in_dependency_order, created))
        yield from map(self.names.shown_sql, script)
        yield "COMMIT;"

    def after_rows(self, upcoming: Mapping[int, int]) -> Iterator[str]:
        """Constraints, triggers, sequence positions, comments, privileges and refreshes. `upcoming` is by sequence ID."""
        own, shown = self._dictionary, self.names.shown
        yield from map(self.names.shown_sql, self._remaining_constraints())
        yield from map(self.names.shown_sql, (*triggers_sql(own), *publications_sql(own, bare_name)))
        for name, sequence in own.sequences.items():
            if (value := upcoming.get(sequence.id, sequence.start)) != sequence.start:
                last = min(max(value, sequence.minimum), sequence.maximum)
                yield f"SELECT setval({quote_text(shown(name))}, {last}, {str(last != value).lower()});"
        for key, text in sorted(self.names.dictionary.comments.items(), key=repr):
            if key.kind != "DATABASE" and split_name(key.name)[0] == self._database:
                yield f"COMMENT ON {self._commented(key)} IS {quote_text(text)};"
        yield from self._privileges()  # a refresh must run with the privileges of the view's owner
        items = [Item("", "routines", name, (one,)) for name, group in own.routines.items() for one in group]
        items += [Item("", "views", name) for name in own.views]
        materialized = [Item("", "tables", name) for name, one in sorted(own.tables.items()) if one.query]
        for item in self._in_dependency_order(own, items + materialized) if materialized else ():
            if item.part == "tables" and own.tables[item.name].is_populated:
                yield f"REFRESH MATERIALIZED VIEW {shown(item.name)};"
        for one in own.event_triggers.values():  # They come last, so that the script does not fire them.
            yield from map(self.names.shown_sql, event_trigger_sql(one, bare_name))
            yield from self._object_privileges(ObjectKey("event trigger", one.name))
        yield from ["RESET exdbsql.check_implied_operators;"] * self.names.has_operators

    def _in_dependency_order(self, created: Dictionary, items: list[Item]) -> list[Item]:
        """Each item after those that create what it uses. In a cycle, the given order decides."""
        known = self.names.dictionary
        edges = [[edge for entry in _entries(created, one) for edge in edges_of(known, *entry)] for one in items]
        places = {edge.user: at for at, own in enumerate(edges) for edge in own}
        needs = [
            {places.get(whole_of(known, one.used), at) for one in own if one.kind == NORMAL} - {at}
            if own
            else set(range(at))
            for at, own in enumerate(edges)
        ]
        return [items[at] for at in in_order(needs, 0)]

    def _remaining_constraints(self) -> Iterator[str]:
        shared = shared_constraint_names(self._dictionary)
        for declared in deepest_first(self._dictionary, self.tables):
            table = self._dictionary.tables[declared.name]
            for check in table.checks:
                if check not in declared.checks:
                    yield from self._late_check("TABLE", table.name, check)
            yield from (
                f"{add_foreign_key_sql(table, k, shared)};"
                for k in table.foreign_keys
                if k not in declared.foreign_keys
            )
        for made in self._dictionary.types.values():
            for one in made.checks if isinstance(made, Domain) else ():
                if one not in self._domains[made.name].checks:
                    yield from self._late_check("DOMAIN", made.name, one)

    def _late_check(self, kind: str, owner: str, check: Check | DomainCheck) -> Iterator[str]:
        """Add a check after the rows. If these were written in other time zones, it may have to stay NOT VALID."""
        alter, name = f"ALTER {kind} {self.names.shown(owner)}", quote_name(bare_name(check.name))
        yield f"{alter} ADD CONSTRAINT {name} CHECK ({check.expression}) NOT VALID;"
        if check.is_valid:
            warning = f"RAISE WARNING 'constraint % stays NOT VALID: %', {quote_text(name)}, SQLERRM"
            handler = f"EXCEPTION WHEN check_violation OR feature_not_supported THEN {warning}"
            yield f"DO {quoted_body(f'BEGIN {alter} VALIDATE CONSTRAINT {name}; {handler}; END')};"

    def _kind(self, kind: str, name: str) -> str:
        """The words with which ALTER and COMMENT name the object."""
        own = self._dictionary
        if kind == "TABLE" and own.tables[name].query is not None:
            return "MATERIALIZED VIEW"
        return "DOMAIN" if kind == "TYPE" and isinstance(own.types[name], Domain) else kind

    def _name(self, kind: str, name: str) -> str:
        return (
            quote_name(bare_name(name))
            if kind in ("SCHEMA", "PUBLICATION", "EVENT TRIGGER")
            else self.names.qualified(name)
        )

    def _commented(self, key: CommentKey) -> str:
        name = self._name(key.kind, key.name)
        if key.kind == "COLUMN":
            return f"COLUMN {name}.{quote_name(key.part)}"
        if key.kind == "CONSTRAINT":
            return f"CONSTRAINT {quote_name(bare_name(key.part))} ON {name}"
        return f"{self._kind(key.kind, key.name)} {name}"

    def _privileges(self) -> Iterator[str]:
        access, own = self.names.dictionary.access, self._dictionary
        for view, option in sorted(access.view_options):
            if view in own.views:
                yield f"ALTER VIEW {self.names.qualified(view)} SET ({option} = true);"
        keys = [key for key in access.objects if split_name(key.name)[0] == self._database]
        keys = [key for key in keys if key.kind not in ("database", "extension", "event trigger")]
        for key in sorted(keys, key=lambda key: (key.kind == "sequence", key)):  # a sequence may follow its table
            yield from self._object_privileges(key)
        for scope, grants in sorted(access.defaults.items()):
            if split_name(scope.schema)[0] == self._database:
                schema = bare_name(scope.schema)
                start = f"ALTER DEFAULT PRIVILEGES FOR ROLE {quote_name(scope.role)} "
                start += schema and f"IN SCHEMA {quote_name(schema)} "
                initial = frozenset() if schema else initial_acl(scope.kind, scope.role).grants
                yield from (start + change for change in _changes(f"{scope.kind.upper()}S", initial, grants))

    def _object_privileges(self, key: ObjectKey) -> Iterator[str]:
        owner, grants = self.names.dictionary.access.acl(key)
        if key.kind == BUILT_IN:
            extension, function, types = BuiltIn.of(key)
            schema = self.names.extensions.get(extension, "pg_catalog")
            target = f"FUNCTION {quote_name(schema)}.{quote_name(function)}({', '.join(types)})"
            yield from _changes(target, initial_acl(key.kind, owner).grants, grants)
            return
        kind = key.kind.upper()
        routines = self._dictionary.routines.get(key.stored_name, ()) if key.kind in ROUTINE_KINDS else ()
        routine = next((one for one in routines if one.key == key), None)
        name = (
            self.names.shown_sql(routine_name_sql(routine)).partition(" ")[2] if routine else self._name(kind, key.name)
        )
        if kind == "LANGUAGE":
            name = bare_name(key.name)
        if owner != SUPERUSER and not (kind == "SEQUENCE" and self._dictionary.sequences[key.name].owned_by):
            yield f"ALTER {self._kind(kind, key.name)} {name} OWNER TO {quote_name(owner)};"
        initial = initial_acl(key.kind, owner, key.name).grants
        yield from _changes(
            f"{_KINDS_IN_GRANT.get(kind, kind)} {name.replace('(*)', '()') if routine else name}", initial, grants
        )


def _entries(dictionary: Dictionary, item: Item) -> Iterator[tuple[str, str, Any]]:
    """The part, key and value of the entries that an item creates."""
    if item.part:
        yield item.part, item.name, item.overloads or value_of(dictionary, item.part, item.name)
    if item.part == "tables":
        yield from (("indexes", one.name, one) for one in dictionary.indexes_of(item.name))
        for one in dictionary.sequences_of(item.name):
            if one.owned_by and dictionary.tables[item.name].column(one.owned_by[1]).identity:
                yield "sequences", one.name, one


def large_object_script(
    access: Access, database: int, metadata: Iterable[tuple[Any, ...]], pages: Iterable[tuple[Any, ...]]
) -> Iterator[str]:
    """The statements that create the large objects of a database from the rows of the two system tables."""
    for one in map(LargeObject._make, metadata):
        if one.database == database:
            target, (owner, grants) = f"LARGE OBJECT {one.oid}", one.acl(access)
            yield f"SELECT pg_catalog.lo_create('{one.oid}');"
            if owner != SUPERUSER:
                yield f"ALTER {target} OWNER TO {quote_name(owner)};"
            yield from _changes(target, initial_acl(one.key.kind, owner).grants, grants)
            if one.comment:
                yield f"COMMENT ON {target} IS {quote_text(one.comment)};"
            if one.size:  # The object may end with a hole.
                yield _put(one.oid, one.size - 1, b"\0")
    current, start, run = 0, 0, bytearray()
    for _, oid, number, data in (page for page in pages if page[0] == database):
        if (oid, number * PAGE_BYTES) != (current, start + len(run)) or len(run) >= _PUT_BYTES:
            if run:
                yield _put(current, start, run)
            current, start, run = oid, number * PAGE_BYTES, bytearray()
        run += data
    if run:
        yield _put(current, start, run)


def _put(oid: int, start: int, data: bytes | bytearray) -> str:
    return f"SELECT pg_catalog.lo_put('{oid}', {start}, '\\x{data.hex()}');"


def _holds_for_all(check: Check | DomainCheck) -> bool:
    """Whether every stored row satisfies a check in the time zone of the script."""
    return check.is_valid and not check.uses_session_zone


def _loadable_domains(dictionary: Dictionary) -> dict[str, Domain]:
    """Like `_loadable`. The domain of a stored field cannot get a check later."""
    columns = (one for table in dictionary.tables.values() for one in table.columns)
    of_fields = {made.name for one in columns for made in user_types(one.type)}
    return {
        name: made if name in of_fields else replace(made, checks=tuple(filter(_holds_for_all, made.checks)))
        for name, made in dictionary.types.items()
        if isinstance(made, Domain)
    }


def _loadable(table: Table) -> Table:
    """The table without the constraints that could refuse its rows while they are loaded.

    A cluster cannot add a constraint to an existing LOCAL or DISTRIBUTED table, so those keep their foreign keys.
    """
    keys = () if table.kind is TableKind.REPLICATED else tuple(key for key in table.foreign_keys if key.is_valid)
    return replace(table, checks=tuple(filter(_holds_for_all, table.checks)), foreign_keys=keys)


def _changes(target: str, initial: frozenset[Grant], wanted: frozenset[Grant]) -> Iterator[str]:
    """The statements that lead from one list to another. The owner becomes the grantor of every privilege."""
    before, after = ({(one.grantee, _privilege(one), one.grantable) for one in grants} for grants in (initial, wanted))
    for grantee, privilege, _ in sorted(before - after):
        yield f"REVOKE {privilege} ON {target} FROM {_grantee(grantee)};"
    for grantee, privilege, is_grantable in sorted(after - before):
        yield f"GRANT {privilege} ON {target} TO {_grantee(grantee)}{' WITH GRANT OPTION' if is_grantable else ''};"


def _privilege(grant: Grant) -> str:
    return f"{grant.privilege} ({quote_name(grant.column)})" if grant.column else grant.privilege


def _grantee(name: str) -> str:
    return "PUBLIC" if name == PUBLIC else quote_name(name)
