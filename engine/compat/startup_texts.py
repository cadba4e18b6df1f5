"""Spells the definitions that a start-up schema alters as release 0.3.0 did, because stored data has that spelling."""

from collections.abc import Container, Iterator

from exdbsql.engine.compat.level import STARTUP, AnyFunction
from exdbsql.engine.query.bound.binding import column_names
from exdbsql.engine.query.bound.constants import routine_name_edits
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.bound.explicit import explicit_text
from exdbsql.engine.query.bound.printer import Printer, dotted
from exdbsql.engine.query.semantics.scope import Source
from exdbsql.schema.bound.changes import changes_of
from exdbsql.schema.bound.edges import INTERNAL, Edge, typed_edges
from exdbsql.schema.bound.refs import database_of, whole_of
from exdbsql.schema.changes.alter_changes import alter_table
from exdbsql.schema.changes.apply import direct_effect
from exdbsql.schema.changes.dependents import bound_texts, printed_for, without_lost
from exdbsql.schema.changes.uses import Uses
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.search_path import Names, SearchPath
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.statements.ddl_statements import AlterTable, DdlStatement
from exdbsql.schema.model.text.references import Edits, replaced
from exdbsql.schema.model.text.stored_calls import calls_in
from exdbsql.schema.syntax import nodes as syntax


@STARTUP.replaces(bound_texts)
def _bound_texts(current: AnyFunction, texts: object, before: Dictionary, changes: Changes) -> object:
    found = current(texts, before, changes)
    if any(_loses_row_type(before, one, changes.dropped) for one in changes.dropped):
        found = {place: one for place, one in found.items() if not _is_materialized(one.stored)}
    return {place: one for place, one in found.items() if _was_followed(one, changes)}


@STARTUP.replaces(Uses.of)
def _edges_to(current: AnyFunction, uses: Uses, ref: Ref, gone: Container[Ref] = ()) -> Iterator[Edge]:
    """A materialized view lost only its column with a row type. An INTERNAL edge does not spread to the whole view."""
    known = uses.dictionary
    for edge in current(uses, ref, gone):
        if _loses_row_type(known, edge.user, gone) and known.tables[edge.user.name].query:
            yield edge._replace(kind=INTERNAL)
        elif _was_known(known, edge, gone):
            yield edge
    yield from edges_to_key(known, ref)


def edges_to_key(dictionary: Dictionary, ref: Ref) -> Iterator[Edge]:
    """Up to release 0.3.0, a foreign key depended on every constraint on the referenced columns."""
    if ref.kind == "relation" and (parent := dictionary.table_of_key(ref.name)):
        columns = next(set(one.columns) for one in parent.unique_keys if one.name == ref.name)
        for child, key in dictionary.referencing(parent.name):
            if set(key.parent_columns) == columns:
                yield Edge(Ref("constraint", child.name, key.name), ref)


def _was_known(dictionary: Dictionary, edge: Edge, gone: Container[Ref]) -> bool:
    """Whether the release knew an edge. CASCADE must leave the same definitions, even those that no longer bind."""
    text, (kind, name, _member) = edge.text, edge.used
    if text is None or text.place == "filter":
        return True
    if kind == "column":
        if _is_materialized(text) and _loses_row_type(dictionary, edge.used, gone):
            return False
        is_field_in_body = text.place == "body" and name in dictionary.types
        return not is_field_in_body and _was_followed(BoundDefinition(text, dictionary), Changes(reshaped={name}))
    if whole_of(dictionary, edge.used).kind != "relation":
        return kind != "schema"
    if name in dictionary.indexes:
        return False
    if text.place == "query":
        return kind != "type"
    is_code = text.place in ("argument", "body", "condition", "policy")
    return is_code or (text.place == "default" and name in dictionary.sequences)


@STARTUP.replaces(direct_effect)
def _direct_effect(current: AnyFunction, before: Dictionary, statement: DdlStatement) -> object:
    """ALTER TABLE ignored the views that name a sequence or an index that it dropped."""
    if type(statement) is not AlterTable:
        return current(before, statement)
    if (made := alter_table(before, statement)) is before:
        return made
    changes = changes_of(before, made, statement)
    lost = {one for one in changes.dropped if one.kind == "relation"}
    return without_lost(before, made, changes, lambda edge: not (edge.user.kind == "rule" and edge.used in lost))


def _is_materialized(text: StoredText) -> bool:
    return text.place == "query" and isinstance(text.owner, Table)


def _loses_row_type(dictionary: Dictionary, ref: Ref, gone: Container[Ref]) -> bool:
    """Whether an object is a column of a remaining table, and has the row type of a dropped one."""
    table = dictionary.tables.get(ref.name)
    if ref.kind != "column" or table is None or not table.has_column(ref.member) or Ref("relation", ref.name) in gone:
        return False
    edges = typed_edges(ref, table.column(ref.member).type, None)
    return any(Ref("relation", one.used.name) in gone for one in edges)


@STARTUP.replaces(printed_for)
def _printed_for(
    current: AnyFunction, bound: BoundDefinition, changes: Changes, after: Dictionary, is_explicit: bool
) -> object:
    return current(bound, changes, after, is_explicit) if is_explicit else _released_text(bound, changes, after)


@STARTUP.replaces(Printer.keeps_alias)
def _keeps_alias(_: AnyFunction, printer: Printer, old: str, new: str) -> bool:
    return new in printer._mentioned or bool(printer._bound.all(syntax.LockingClause))


@STARTUP.replaces(routine_name_edits)
def _without_signatures(_: AnyFunction, bound: BoundDefinition, changes: Changes, after: Dictionary) -> Edits:
    names = Names(after, SearchPath(database_of(bound.stored), ()))
    return {
        (one.start, one.end): one.spelled(names.qualified(name))
        for one, old in bound.named_routines.items()
        if (name := changes.routine(old).name) != old.name
    }


def _was_followed(bound: BoundDefinition, changes: Changes) -> bool:
    """The release followed no keys, and no columns that a text gets from a function or a composite value."""
    if changes.overloaded or any(ref.kind != "column" for ref in changes.renamed):
        return True
    if bound.stored.place in ("body", "condition"):
        return bool(changes.reshaped)
    if isinstance(owner := bound.stored.owner, Table) and owner.name in changes.reshaped:
        return True
    return bool(changes.reshaped & _relations_of(bound)) or _lists_fields(bound, changes)


def _relations_of(bound: BoundDefinition) -> set[str]:
    read = {source.owner for source in bound.log.sources.values() if isinstance(source.item, syntax.TableRef)}
    return (read - {""}) | ({bound.stored.owner.relation} if bound.stored.place == "policy" else set())


def _lists_fields(bound: BoundDefinition, changes: Changes) -> bool:
    columns = (one for one in bound.references if one.kind == "column")
    return ").*" in bound.stored.text and any(one.name in changes.reshaped for one in columns)


def _released_text(bound: BoundDefinition, changes: Changes, after: Dictionary) -> tuple[BoundDefinition, str]:
    """An equivalent definition in the old dictionary, and its text for the new one."""
    stored, before = bound.stored, bound.dictionary
    if changes.overloaded and not changes.renamed:
        captured = BoundDefinition(stored, after).routines.keys() - bound.routines.keys()
        calls = (one for one in calls_in(stored.text) if one.start in captured)
        return bound, replaced(
            stored.text, {(one.start, one.end): dotted("pg_catalog", bare_name(one.parts[-1])) for one in calls}
        )
    if stored.place == "body":
        body = _Body(stored, before)
        return body, _BodyPrinter(body, changes, after, False).text()
    altered = {
        name
        for name in _relations_of(bound)
        if bare_name(name) != bare_name(changes.name(name))
        or (name in changes.reshaped and column_names(name, before) != column_names(name, after))
    }
    if not (altered or _lists_fields(bound, changes)):
        return bound, Printer(bound, changes, after, False).text()
    outside = bound.outside_statements()  # The own columns of a policy.
    edits = {(one.start, one.end): quote_name(one.parts[-1]) for one in outside if isinstance(one, syntax.ColumnRef)}
    bound = BoundDefinition(stored._replace(text=bound.edited(edits)), before) if stored.place == "policy" else bound
    bound = BoundDefinition(stored._replace(text=explicit_text(bound, Changes(), before)), before)
    printer = _QueryPrinter(bound, changes, after, True)
    printer.altered = altered
    return bound, printer.text()


def _has_bare_use(bound: BoundDefinition, name: str) -> bool:
    return any(node.parts == (name,) for node in bound.all(syntax.ColumnRef))


class _QueryPrinter(Printer):
    altered: set[str]

    def keeps_alias(self, old: str, new: str) -> bool:
        bound = self._bound
        has_system_column = any(len(one.parts) > 1 and one not in bound.columns for one in bound.all(syntax.ColumnRef))
        has_rows = _has_bare_use(bound, old) or any(one.parts for one in bound.all(syntax.Star))
        return super().keeps_alias(old, new) or has_rows or has_system_column

    def _item(self, item: syntax.FromItem, source: Source) -> None:
        super()._item(item, source)
        if isinstance(item, syntax.TableRef) and source.owner in self.altered:
            if (name := self._changes.name(source.owner)) != source.owner and name in self._mentioned:
                self._edits[item.start, item.end] = f"public.{quote_name(name)}"
            start, end = span = (item.alias.start, item.alias.end) if item.alias else (item.end, item.end)
            self._edits[span] = " " + self._edits.pop(span, self._bound.text[start:end]).lstrip().removeprefix("AS ")
            self._edits |= {(item.end, start): ""} if start > item.end else {}


class _Body(BoundDefinition):
    """Its names are resolved again after a change. The release refused only a rename to one of these names."""

    def is_equivalent(self, other: BoundDefinition, changes: Changes) -> bool:
        names = {one.parts[-1] for one in self.all(syntax.ColumnRef)}
        was_refused = any(ref.kind == "column" and name in names for ref, name in changes.renamed.items())
        return not was_refused or _of_objects(self, changes) == _of_objects(other, Changes())


def _of_objects(bound: BoundDefinition, changes: Changes) -> list[object]:
    results = {
        *bound.stars,
        *bound.all(syntax.Target),
        *(node for node, (_, one) in bound.columns.items() if not one.ref),
    }
    return [meant for node, meant in bound.meaning(changes) if node not in results]


class _BodyPrinter(Printer):
    def keeps_alias(self, old: str, new: str) -> bool:
        nodes = self._bound.nodes
        locks = any(one.parts == (old,) for clause in self._bound.all(syntax.LockingClause) for one in clause.tables)
        return locks or any(old in one.parts[:2] for one in nodes if isinstance(one, syntax.ColumnRef | syntax.Star))

    def _columns(self) -> None:
        """A renamed column also renames the labels and the sort keys that have its name."""
        super()._columns()
        bound, log = self._bound, self._bound.log
        self._gone = [(at, name) for at, name in self._gone if at in log.calls]
        names = {
            ref.member: new
            for ref, new in self._changes.renamed.items()
            if ref.kind == "column" and ref in bound.references
        }
        keys = (one for one in bound.all(syntax.ColumnRef) if len(one.parts) == 1 and one.start not in log.arguments)
        tokens = [bound.token(one.start) for one in keys if not (one in bound.columns and bound.columns[one][1].ref)]
        tokens += [tokenize(bound.text[: one.end])[-1] for one in bound.all(syntax.Target) if one.label]
        self._edits |= {(one.start, one.end): quote_name(names[one.value]) for one in tokens if one.value in names}
