"""Keeps the meaning of a view's query while the relations under it change.

A query is *resolved* by rewriting its text: each ``*`` becomes its columns, each column gets its qualifier, and NATURAL
becomes USING. The text then depends only on the columns that it names. A renamed relation or column is replaced in it.
Where a name cannot be qualified, as in USING, an alias keeps the old name or hides a new column.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from exdbsql.engine.query.binder.definitions import check_view
from exdbsql.engine.query.binder.queries.query import QueryBinder
from exdbsql.engine.query.ir.plan import output_columns
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.name_log import NameLog, Referent
from exdbsql.engine.query.semantics.scope import Source
from exdbsql.schema.changes.view_dependencies import RelationChange, Renames
from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.identifiers import combined_name, quote_name, quote_names
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.canonical import canonical_text
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.queries import mentioned_names
from exdbsql.schema.model.references import replaced, with_renamed_string, with_renamed_type
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import Placeholders, parse_query
from exdbsql.schema.syntax.tree import find_all, walk
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import bind_stored

Edits = dict[tuple[int, int], str]


class _BoundQuery:
    """A query with the record of its names."""

    def __init__(self, text: str, dictionary: Dictionary) -> None:
        self.text, self.tree, self.log = text, parse_query(text), NameLog()
        context = StatementContext(text, dictionary, Placeholders(), (), self.tree, only_checks=True, name_log=self.log)
        self.outputs = [column.name for column in output_columns(QueryBinder(context).bind(self.tree, None))]

    def referents(self) -> Iterator[Referent]:
        """Every column that the query uses, in an order that renaming does not change."""
        yield from self.log.columns.values()
        yield from (one for columns in self.log.stars.values() for one in columns)
        yield from self.log.merged

    def used(self, relation: str) -> list[int]:
        """For each use of a column of a relation, the position of that column."""
        sources = {id(source) for name, source in self.log.relations.values() if name == relation}
        return [one.position for one in self.referents() if id(one.source) in sources]


def _bound(text: str, dictionary: Dictionary) -> _BoundQuery:
    return in_utc(lambda: bind_stored(_BoundQuery, text, dictionary))


def _stored(dictionary: Dictionary) -> Dictionary:
    """DDL lists a materialized view among the views too. A query reads its table."""
    views = dictionary.views.without(dictionary.structure.keys(("materialized",), "tables"))
    return dictionary if views is dictionary.views else replace(dictionary, views=views)


def column_names(relation: str, dictionary: Dictionary) -> Sequence[str]:
    """The columns of a table or a view."""
    dictionary = _stored(dictionary)
    table = dictionary.tables.get(relation)
    return bind_stored(check_view, dictionary.views[relation], dictionary) if table is None else table.column_names


def _dotted(*parts: str) -> str:
    return ".".join(map(quote_name, parts))


def resolved_query(query: str, dictionary: Dictionary) -> str:
    """The query in its resolved form."""
    bound = _bound(query, _stored(dictionary))
    edits: Edits = {}
    for node, one in bound.log.columns.items():
        is_value = one.source is not None and one.source.is_scalar and len(node.parts) == 1
        if one.qualifier and not is_value:
            edits[node.start, node.end] = _dotted(*one.qualifier, one.name)
    edits |= expansions(query, bound.tree, bound.log)
    text = canonical_text(replaced(query, edits))
    return _with_listed_fields(_bound(text, _stored(dictionary))) if bound.log.fields else text


def expansions(query: str, tree: syntax.Node, log: NameLog) -> Edits:
    """The edits that list the columns of each ``*`` and each natural join."""
    edits: Edits = {}
    for target in find_all(tree, syntax.Target):
        columns = log.stars.get(target.value, ())
        names = [one.name for one in columns]
        if not columns or any(not one.qualifier and names.count(one.name) > 1 for one in columns):
            continue
        listed = ", ".join(_dotted(*one.qualifier, one.name) for one in columns)
        if target.end > target.start:
            edits[target.start, target.end] = listed
        elif (keyword := next(scan(query, target.start))).is_word("table"):
            edits[keyword.start, keyword.end] = f"SELECT {listed} FROM"
    for star in (field for row in find_all(tree, syntax.Row) for field in row.fields):
        columns = log.stars.get(star, ())
        if isinstance(star, syntax.Star) and columns and all(one.qualifier for one in columns):
            edits[star.start, star.end] = ", ".join(_dotted(*one.qualifier, one.name) for one in columns)
    for join, common in log.joins.items():
        if join.is_natural:
            edits[join.start, join.start + len("natural")] = ""
            edits[join.end, join.end] = edits.get((join.end, join.end), "") + (
                f" USING ({quote_names(common)})" if common else " ON true"
            )
    return edits


def _with_listed_fields(bound: _BoundQuery) -> str:
    """The query with the fields in place of each ``(value).*``, because ALTER TYPE may add or drop some."""
    edits: Edits = {}
    for target in find_all(bound.tree, syntax.Target):
        written = bound.text[target.start : target.value_end]
        is_nested = any(start <= target.start < end for start, end in edits)
        if (names := bound.log.fields.get(target.value)) and written.endswith("*") and not is_nested:
            edits[target.start, target.end] = ", ".join(written[:-1] + quote_name(name) for name in names)
    return canonical_text(replaced(bound.text, edits))


def used_columns(query: str, dictionary: Dictionary, relation: str) -> set[str]:
    """The columns of a relation that a query depends on."""
    dictionary = _stored(dictionary)
    names = column_names(relation, dictionary)
    return {names[position] for position in _bound(query, dictionary).used(relation)}


def adapted_query(query: str, before: Dictionary, after: Dictionary, change: RelationChange) -> str:
    """The text that means in `after` what `query` means in `before`. The query must not use a dropped column."""
    before, after = _stored(before), _stored(after)
    if change.name == change.new_name and column_names(change.name, before) == column_names(change.name, after):
        return query
    bound = _bound(resolved_query(query, before), before)
    adapter = _Adapter(bound, change, before, after)
    text = canonical_text(replaced(bound.text, adapter.edits()))
    if change.name != change.new_name:
        text = with_renamed_type(text, change.name, change.new_name)
    return _checked(text, after, bound, [adapter])


def followed_query(query: str, before: Dictionary, after: Dictionary, renames: Renames) -> str:
    """Like `adapted_query`, for any number of changes. It fails if the query uses something that was dropped."""
    bound = _bound(resolved_query(query, before), before)
    read = {name for name, _ in bound.log.relations.values() if name in before.tables or name in before.views}
    changes = [renames.relations.get(name, RelationChange(name, name)) for name in sorted(read)]
    if not all(one.new_name in after.tables or one.new_name in after.views for one in changes):
        raise NotSupportedError("the query reads a dropped relation")
    adapters = [_Adapter(bound, change, before, after) for change in changes]
    if any(adapter.loses_column() for adapter in adapters):
        raise NotSupportedError("the query reads a dropped column")
    text = replaced(bound.text, {span: new for adapter in adapters for span, new in adapter.edits().items()})
    names = {name: one.new_name for name, one in renames.relations.items() if name != one.new_name} | renames.types
    return _checked(canonical_text(_with_new_constants(text, names)), after, bound, adapters)


def _with_new_constants(text: str, names: Mapping[str, str]) -> str:
    """The text with new names in casts and constants. Interim names allow two objects to swap theirs."""
    interim = {name: f"pg_renamed_{number}" for number, name in enumerate(names)}
    for old, new in (*interim.items(), *zip(interim.values(), names.values(), strict=True)):
        text = with_renamed_string(with_renamed_type(text, old, new), old, new)
    return text


def _checked(text: str, after: Dictionary, original: _BoundQuery, adapters: Sequence["_Adapter"]) -> str:
    adapted = _bound(text, after)
    if adapted.outputs != original.outputs or not all(adapter.has_same_uses(adapted) for adapter in adapters):
        raise NotSupportedError("the change would alter the result of the query")
    return text


class _Adapter:
    """Finds the edits for one change."""

    def __init__(self, bound: _BoundQuery, change: RelationChange, before: Dictionary, after: Dictionary) -> None:
        self._bound, self._change = bound, change
        self._old, self._new = column_names(change.name, before), column_names(change.new_name, after)
        positions = {change.renamed_columns.get(name, name): i for i, name in enumerate(self._old)}
        self._origins = [positions.get(name) for name in self._new]
        """The old position of each new column, or None if it was added."""
        self._mentioned = mentioned_names(bound.text)
        self._unqualified = _unqualified_names(bound)
        self._edits: Edits = {}

    def loses_column(self) -> bool:
        """Whether the change drops a column that the query uses."""
        return not set(self._bound.used(self._change.name)).issubset(self._origins)

    def has_same_uses(self, adapted: _BoundQuery) -> bool:
        """Whether the adapted query uses the same columns in the same places."""
        return [self._origins[i] for i in adapted.used(self._change.new_name)] == self._bound.used(self._change.name)

    def edits(self) -> Edits:
        """The replacements, by span."""
        for node, (name, source) in self._bound.log.relations.items():
            if name == self._change.name:
                self._relation(node, source)
        return self._edits

    def _relation(self, node: syntax.TableRef, source: Source) -> None:
        seen = self._seen_names(node, source)
        listed = max((i + 1 for i, name in enumerate(self._new) if seen[i] != name), default=0)
        alias, stored = source.alias, self._change.new_name
        if node.alias is None and not self._needs_alias(alias):
            alias = bare_name(stored)
        text = _dotted(*(("public",) if stored != self._change.name and stored in self._mentioned else ()), stored)
        if stored == self._change.name:
            text = self._bound.text[node.start : node.end]
        if node.alias is not None or listed or alias != bare_name(stored):
            text += f" {quote_name(alias)}" + (f"({quote_names(seen[:listed])})" if listed else "")
        self._edits[node.start, node.end if node.alias is None else node.alias.end] = text
        self._references(source, alias, dict(zip(self._origins, seen, strict=True)))

    def _needs_alias(self, alias: str) -> bool:
        """Whether the relation must keep its name in the query, because that name is used alone or the new one is taken."""
        tree = self._bound.tree
        return (
            bare_name(self._change.new_name) in self._mentioned
            or alias in self._unqualified
            or any(True for _ in find_all(tree, syntax.LockingClause))
            or any(star.parts for star in find_all(tree, syntax.Star))
            or any(
                ref not in self._bound.log.columns and len(ref.parts) > 1 for ref in find_all(tree, syntax.ColumnRef)
            )
        )

    def _seen_names(self, node: syntax.TableRef, source: Source) -> list[str]:
        """The name that each column of the changed relation has inside the query."""
        indirect = {one.position for one in self._bound.referents() if one.source is source and not one.is_direct}
        indirect |= {one.position for one in self._bound.log.merged if one.source is source}
        is_hidden = any(node in walk(join) for join in find_all(self._bound.tree, syntax.Join) if join.alias)
        taken = self._mentioned if is_hidden else self._unqualified
        seen: list[str] = []
        for name, origin in zip(self._new, self._origins, strict=True):
            others = {*source.names, *seen}
            if origin is not None:
                current = source.names[origin]
                is_kept = current != self._old[origin] or origin in indirect or name in taken or name in others
                seen.append(current if is_kept else name)
            elif name in taken or name in others:
                seen.append(combined_name(name, (), "new", {*others, *self._new, *self._mentioned}))
            else:
                seen.append(name)
        return seen

    def _references(self, source: Source, alias: str, seen: Mapping[int | None, str]) -> None:
        """Rewrite the references to a source. A select item that takes its name from one keeps that name."""
        renamed = []
        for node, one in self._bound.log.columns.items():
            if one.source is source and one.is_direct and len(node.parts) > 1:
                keeps_schema = alias == source.alias and self._change.name == self._change.new_name
                self._edits[node.start, node.end] = _dotted(
                    *(node.parts[:-1] if keeps_schema else (alias,)), seen[one.position]
                )
                if seen[one.position] != one.name:
                    renamed.append(node)
        for target, label in self._bound.log.labels.items():
            if any(target.start <= node.start < target.end and node.parts[-1] == label for node in renamed):
                self._edits[target.end, target.end] = f" AS {quote_name(label)}"


def _unqualified_names(bound: _BoundQuery) -> set[str]:
    """The names that a new column could capture. ORDER BY prefers the name of an output to that of a column."""
    keys = {key.value for query in find_all(bound.tree, syntax.Query) for key in query.order}
    refs = (ref for ref in find_all(bound.tree, syntax.ColumnRef) if ref not in keys or ref in bound.log.columns)
    return {ref.parts[0] for ref in refs if len(ref.parts) == 1}.union(*bound.log.joins.values())
