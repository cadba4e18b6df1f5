"""Describes what a DDL command has done, in the rows that its event triggers can read."""

from collections.abc import Iterator
from functools import cached_property
from typing import Final, NamedTuple

from exdbsql.engine.query.catalog.dependencies import Address, address_of
from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.schema.bound.edges import NORMAL
from exdbsql.schema.bound.refs import whole_of
from exdbsql.schema.changes.subjects import changed_objects, dropped_members, subjects_of
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name, split_name
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.objects.routines import user_type_name
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.access_actions import AlterDefaults, GrantPrivileges
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.values.array import Array

_WITHOUT_SCHEMA: Final = ("schema", "extension", "publication")
_UNLISTED: Final = ("column", "event trigger")
_STANDARD_TYPES: Final = ("bit", "interval", "numeric")


class _Identity(NamedTuple):
    """The results of ``pg_identify_object`` and its relative, which cannot see a dropped object."""

    kind: str
    schema: str | None
    name: str | None
    text: str
    names: tuple[str, ...]
    args: tuple[str, ...] = ()


def _dotted(*names: str) -> str:
    return ".".join(map(quote_name, names))


def _type_text(source: CatalogSource, text: str) -> str:
    """A type of a routine has its schema, unless the SQL standard names it."""
    if name := user_type_name(text):
        return _dotted(*split_name(name)[1:]) + "[]" * text.endswith("[]")
    kind = source.routine_type(text)
    own = (kind.element or kind).name
    listed = TYPES.by_name[own].short_name if own in TYPES.by_name else own
    is_standard = listed != own.strip('"') or own in _STANDARD_TYPES
    return (own if is_standard else _dotted("pg_catalog", listed)) + "[]" * kind.is_array


def _identity(source: CatalogSource, ref: Ref) -> _Identity:
    known, (kind, stored, member) = source.dictionary, ref
    _, schema, name = split_name(stored)
    names, text = (schema, name), _dotted(schema, name)
    match kind:
        case "relation":
            is_materialized = stored in known.tables and known.tables[stored].query is not None
            word = "composite type" if stored in known.types else known.kind_of_relation(stored).lower()
            word = "materialized view" if is_materialized else word.replace("constraint", "index")
            return _Identity(word, schema, name, text, names)
        case "column":
            whole = _identity(source, Ref("relation", stored)).kind
            return _Identity(f"{whole} column", schema, None, _dotted(*names, member), (*names, member))
        case "default":
            return _Identity("default value", schema, None, f"for {_dotted(*names, member)}", (*names, member))
        case "type":
            return _Identity(kind, schema, "_" * bool(member) + name, text + member, (text + member,))
        case "routine":
            one = next(one for one in known.routines[stored] if one.signature == member)
            args = tuple(_type_text(source, argument.type) for argument in one.inputs)
            text, listed = (f"{_dotted(schema)}.{name}", ("NONE", *args)[-2:]) if one.operation else (text, args)
            return _Identity(one.kind, schema, None, f"{text}({','.join(listed)})", names, args)
        case "constraint" | "trigger" | "policy" | "rule":
            own = bare_name(member) or "_RETURN"
            if stored in known.types:
                return _Identity("domain constraint", schema, None, f"{_dotted(own)} on {text}", (text,), (own,))
            word = "table constraint" if kind == "constraint" else kind
            return _Identity(word, None if kind == "rule" else schema, None, f"{_dotted(own)} on {text}", (*names, own))
        case "published_tables":
            return _Identity("publication relation", None, None, f"{text} in publication {member}", names, (member,))
        case "published_schemas":
            return _Identity("publication namespace", None, None, f"{name} in publication {member}", (name,), (member,))
    if kind in _WITHOUT_SCHEMA:
        return _Identity(kind, None, name, _dotted(name), (name,))
    return _Identity("statistics object" if kind == "statistics" else kind, schema, name, text, names)


class DdlCommand:
    """A command that has taken effect, with the catalogs directly before and after it."""

    def __init__(self, tag: str, statement: ddl.DdlStatement, before: CatalogSource, after: CatalogSource) -> None:
        self._tag, self._statement, self._before, self._after = tag, statement, before, after
        self._subjects = list(subjects_of(statement, before.dictionary, after.dictionary))

    @cached_property
    def _written(self) -> dict[Address | None, Ref]:
        """The objects in the changed entries, as they are afterwards."""
        objects = changed_objects(self._after.dictionary, self._before.dictionary)
        return {address_of(self._after, one): one for one in objects}

    @cached_property
    def dropped_objects(self) -> Rows:
        """The rows of ``pg_event_trigger_dropped_objects``."""
        before, named = self._before, list(dropped_members(self._statement))
        objects = changed_objects(before.dictionary, self._after.dictionary)
        gone = [one for one in objects if one.kind not in _UNLISTED and address_of(before, one) not in self._written]
        gone += self._lost_columns(named)
        named += self._subjects if self._tag.startswith("DROP") else gone * (not named)
        ordered, rows = sorted(gone, key=lambda one: one not in named), []
        for one in ordered:
            edges = objects.get(one, []) + objects.get(Ref("rule", one.name), []) * (one.kind == "relation")
            used = {part for edge in edges if edge.kind == NORMAL for part in self._with_whole(edge.used)}
            is_normal = not used.isdisjoint(gone) or one.kind == "rule"
            rows.append(self._dropped_row(one, one in named, is_normal))
            rows += (self._dropped_row(part, False, False) for part in self._parts(one))
        return rows

    def _with_whole(self, ref: Ref) -> tuple[Ref, Ref]:
        return ref, whole_of(self._before.dictionary, ref)

    def _lost_columns(self, named: list[Ref]) -> Iterator[Ref]:
        """The dropped columns of the relations that remain. A rename keeps their number."""
        for name in (one.name for one in self._written.values() if one.kind in ("relation", "type")):
            if name in self._before.dictionary.tables or name in self._before.composites:
                old, new = ([one.name for one in side.columns(name)] for side in (self._before, self._after))
                lost = (Ref("column", name, one) for one in old)
                yield from (one for one in lost if one in named or (len(new) < len(old) and one.member not in new))

    def _parts(self, ref: Ref) -> Iterator[Ref]:
        """The objects that only the catalogs have."""
        known, name = self._before.dictionary, ref.name
        if ref.kind == "relation" and (name in known.tables or name in known.views):
            yield from (Ref("type", name), Ref("type", name, "[]"))
        elif ref.kind == "type":
            yield from [Ref("relation", name)] * (name in self._before.composites)
            yield Ref("type", name, "[]")

    def _dropped_row(self, ref: Ref, is_original: bool, is_normal: bool) -> tuple[object, ...]:
        one, flags = _identity(self._before, ref), (is_original, is_normal, is_temporary_name(ref.name))
        address = address_of(self._before, ref) or ()
        return *address, *flags, *one[:4], Array.of_elements(one.names), Array.of_elements(one.args)

    @cached_property
    def commands(self) -> Rows:
        """The rows of ``pg_event_trigger_ddl_commands``."""
        statement, tag = self._statement, self._tag
        is_skipped = tag.startswith(("CREATE", "SELECT")) and not (
            self._written or getattr(statement, "or_replace", False)
        )
        if tag.startswith("DROP") or is_skipped:
            return []
        match statement:
            case ddl.AccessChange(_, GrantPrivileges(kind) | AlterDefaults(change=GrantPrivileges(kind))):
                word = kind.upper() + "S" * (tag == "ALTER DEFAULT PRIVILEGES")
                return [(None, None, None, tag, word, None, None, False)]
        steps = [(tag, one) for one in map(self._renamed, self._subjects) if one]
        if isinstance(statement, ddl.CreateTable | ddl.AlterTable):
            steps = self._with_implied(steps)
        rows = ((address_of(self._after, ref), own, _identity(self._after, ref)) for own, ref in steps)
        return [
            (*at, own, one.kind, None if one.kind in ("trigger", "policy") else one.schema, one.text, False)
            for at, own, one in rows
            if at
        ]

    def _renamed(self, ref: Ref) -> Ref | None:
        """An object under the name that it has after the command."""
        if (address := address_of(self._before, ref)) and ref.kind == "column":
            return ref._replace(member=self._after.columns(ref.name)[address[2] - 1].name)
        return address and self._written.get(address) or (ref if address_of(self._after, ref) else None)

    def _with_implied(self, steps: list[tuple[str, Ref]]) -> list[tuple[str, Ref]]:
        """PostgreSQL creates the sequences, keys and foreign keys of a table by further commands."""
        known, old = self._after.dictionary, self._before.dictionary
        if not steps or (table := known.tables.get(steps[0][1].name)) is None:
            return steps
        sequences = [
            Ref("relation", one.name) for one in known.sequences_of(table.name) if one.name not in old.sequences
        ]
        if isinstance(self._statement, ddl.CreateTable):
            indexes = [one.name for one in table.unique_keys] + [one.name for one in known.indexes_of(table.name)]
            steps += [("CREATE INDEX", Ref("relation", name)) for name in indexes if table.partition_of is None]
            steps += [("ALTER TABLE", steps[0][1])] * bool(self._statement.table.foreign_keys)
        return [
            *(("CREATE SEQUENCE", one) for one in sequences),
            *steps,
            *(("ALTER SEQUENCE", one) for one in sequences),
        ]
