"""Prints a bound definition with the names that its objects have in another dictionary.

Result columns keep their names. An alias keeps the old name of a relation if the new one is taken. A list of column
aliases keeps the name of a column that cannot be qualified, as in USING, or hides a new column.
"""

from collections.abc import Iterable
from itertools import chain
from typing import cast

from exdbsql.engine.query.bound.binding import column_names
from exdbsql.engine.query.bound.constants import constant_edits
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.semantics.scope import Source
from exdbsql.schema.bound.binder import call_name
from exdbsql.schema.bound.refs import spelled_objects
from exdbsql.schema.lexer.identifiers import combined_name, quote_name, quote_names
from exdbsql.schema.lexer.stored_names import bare_name, overload_id, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes, Ref, routine_ref
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.text.queries import mentioned_names
from exdbsql.schema.model.text.references import Edits
from exdbsql.schema.model.text.stored_calls import calls_in, function_table_end
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.spans import table_span
from exdbsql.schema.syntax.tree import walk


def printed_text(bound: BoundDefinition, changes: Changes, after: Dictionary, hides_columns: bool) -> str:
    """The text after the changes. Only with `hides_columns` may it get new column aliases."""
    return Printer(bound, changes, after, hides_columns).text()


def dotted(*parts: str) -> str:
    """A qualified name as SQL text."""
    return ".".join(map(quote_name, parts))


def overload_name(routine: Routine) -> str:
    """The name in a call that means this routine, whatever other overloads exist."""
    name = dotted(overload_id(routine.signature), routine.name)
    return f"operator({name})" if routine.operation else name


def keep_labels(bound: BoundDefinition, edits: Edits, gone: Iterable[tuple[int, str]]) -> None:
    """Label the select items that have their name from one that the edits remove at an offset."""
    offsets: dict[str | None, list[int]] = {}
    for at, name in gone:
        offsets.setdefault(name, []).append(at)
    for target in bound.all(syntax.Target):
        label, end = bound.log.labels.get(target.start), (target.end, target.end)
        if label and any(target.start <= at < target.end for at in offsets.get(label, ())):
            edits[end] = f"{edits.get(end, '')} AS {quote_name(label)}"


class Printer:
    """Collects the edits for one definition."""

    def __init__(self, bound: BoundDefinition, changes: Changes, after: Dictionary, hides_columns: bool) -> None:
        self._bound, self._changes, self._after, self._hides_columns = bound, changes, after, hides_columns
        self._edits: Edits = {}
        self._gone: list[tuple[int, str]] = []
        self._mentioned = {name for root in bound.roots for name in mentioned_names(root)}
        self._aliases: dict[syntax.FromItem | None, str] = {}
        """The name of each relation in the new text. None stands for the row that a policy tests."""
        self._seen: dict[syntax.FromItem | None, dict[int | None, str]] = {}
        """The names that the columns of a relation have in the new text, by their old positions."""

    def text(self) -> str:
        """The result."""
        bound = self._bound
        self._objects()
        if bound.stored.place == "policy":
            self._aliases[None] = bare_name(self._changes.name(bound.stored.owner.relation))
        for item in bound.all(syntax.FromItem):
            if (source := bound.log.sources.get(item.start)) and not isinstance(item, syntax.Join):
                self._item(item, source)
        self._qualifiers()
        self._columns()
        keep_labels(bound, self._edits, self._gone)
        return bound.edited(self._edits | constant_edits(bound, self._changes, self._after))

    def _put(self, start: int, end: int, old: str, new: str, text: str | None = None) -> None:
        self._edits[start, end] = text or quote_name(bare_name(new))
        self._gone += [(start, bare_name(old))] * (bare_name(old) != bare_name(new))

    def _objects(self) -> None:
        bound, renamed, at = self._bound, self._changes.renamed, self._bound.offset
        for one, ref in spelled_objects(bound.stored, bound.dictionary).items():
            if new := renamed.get(ref):
                is_hidden = one.kind == "relation" and any(new == cte.name for cte in bound.all(syntax.CommonTable))
                schema = "public." if is_hidden else ""
                self._put(at + one.start, at + one.end, ref.name, new, schema + one.pointing_at(new))
        for call in calls_in(bound.stored.text):
            names = {renamed.get(routine_ref(one)) for one in bound.callees(call)}
            if call.names_overload and call.start in bound.routines:
                routine = self._changes.routine(bound.routines[call.start])
                self._put(at + call.start, at + call.end, call.parts[-1], routine.name, overload_name(routine))
            elif len(names) == 1 and (new := names.pop()):
                text = f"operator({quote_name(new)})" if call.is_operator else call_name(new, self._after)
                self._put(at + call.start, at + call.end, call.parts[-1], new, text)
        for token, ref in bound.written:
            if token is not None and ref in renamed:
                self._put(token.start, token.end, token.value, renamed[ref])

    def _item(self, item: syntax.FromItem, source: Source) -> None:
        """Choose the alias of a relation, and those of its columns."""
        bound, alias, owner = self._bound, source.alias, source.owner
        implied: str | None = alias
        if isinstance(item, syntax.TableRef) and owner:
            implied = bare_name(self._changes.name(owner))
            if not (item.alias or self.keeps_alias(alias, implied)):
                alias = implied
        elif isinstance(item, syntax.FunctionTable) and (item.functions[0].call.start, alias) in self._gone:
            implied = None
        if alias == self._aliases.get(None) and source.alias == alias != bare_name(bound.stored.owner.relation):
            # The table of a policy can have no alias, so the other relation yields.
            alias = combined_name(alias, (), "inner", self._mentioned)
        self._aliases[item] = alias
        listed = former = [one.name for one in item.alias.columns] if item.alias else []
        if source.is_scalar and alias != source.alias:
            listed = list(source.names)
        elif self._changes.reshaped & dict(source.owners).keys() and all(
            item is not one.table for one in bound.all(syntax.Change)
        ):
            listed = self._column_aliases(item, source)
        if (alias, listed) != (source.alias if item.alias else implied, former):
            span = (item.alias.start, item.alias.end) if item.alias else (self._end(item),) * 2
            keyword = "" if item.alias and not bound.token(span[0]).is_word("as") else " AS "
            self._edits[span] = keyword + quote_name(alias) + f"({quote_names(listed)})" * bool(listed)
            for select in (one for one in bound.all(syntax.Select) if item in one.from_ and one.targets):
                if (first := bound.token(select.targets[0].value.start)).is_word("table"):  # It takes no alias.
                    self._edits[first.start, first.end] = "SELECT * FROM"

    def keeps_alias(self, old: str, new: str) -> bool:
        """Whether a renamed relation needs its old name as an alias."""
        is_taken = new != old and any(one.alias == new for one in self._bound.log.sources.values())
        return new in self._mentioned or is_taken or bool(self._bound.all(syntax.LockingClause))

    def _end(self, item: syntax.FromItem) -> int:
        return (
            table_span(self._bound.text, item)[1]
            if isinstance(item, syntax.TableRef)
            else function_table_end(self._bound.text, 0, cast(syntax.FunctionTable, item))
        )

    def _column_aliases(self, item: syntax.FromItem, source: Source) -> list[str]:
        changes, old, new, origins = self._changes, list[str](), list[str](), list[int | None]()
        for owner, names in source.owners:
            kept = {
                changes.column(owner, name): at
                for at, name in enumerate(names, len(old))
                if Ref("column", owner, name) not in changes.dropped
            }
            current = column_names(changes.name(owner), self._after) if owner in changes.reshaped else names
            old += names
            new += current
            origins += map(kept.get, current)
        fixed, taken = self._unqualified(item) if self._hides_columns else (set(), set())
        taken.update(source.names[at] for at in origins if at is not None)
        seen: list[str] = []
        for name, at in zip(new, origins, strict=True):
            if at is None:
                seen.append(combined_name(name, (), "new", {*taken, *new, *self._mentioned}) if name in taken else name)
            else:
                seen.append(source.names[at] if source.names[at] != old[at] or at in fixed or name in taken else name)
        self._seen[item] = dict(zip(origins, seen, strict=True))
        return seen[: max((at + 1 for at, name in enumerate(new) if seen[at] != name), default=0)]

    def _unqualified(self, item: syntax.FromItem) -> tuple[set[int], set[str]]:
        """The columns of a relation that its alias does not qualify, and the names that a column of it could capture."""
        bound = self._bound
        merged = list(chain(*bound.log.joins.values()))
        indirect = chain(merged, *bound.stars.values(), (one for one in bound.referents() if not one.is_direct))
        fixed = {one.position for one in indirect if one.source and one.source.item is item}
        if any(item in walk(join) for join in bound.all(syntax.Join) if join.alias):
            return fixed, set(self._mentioned)
        labels = {key.value for query in bound.all(syntax.Query) for key in query.order} - bound.columns.keys()
        safe = bound.outside_statements() | labels
        names = {node.parts[0] for node in bound.all(syntax.ColumnRef) if len(node.parts) == 1 and node not in safe}
        return fixed, names | {one.name for one in merged}

    def _qualifiers(self) -> None:
        bound, owner = self._bound, self._bound.stored.owner
        for node in (one for one in bound.nodes if isinstance(one, syntax.ColumnRef | syntax.Star) and one.parts):
            parts = node.parts if isinstance(node, syntax.Star) else node.parts[:-1] or node.parts
            new, source = parts, bound.log.rows.get(node.start)
            if node.start in bound.log.arguments:
                if len(node.parts) > 1 + (node in bound.columns):
                    new = bare_name(self._changes.routine(owner).name), *parts[1:]
            elif source is not None and (source.item or source.table) and source.item in self._aliases:
                stored, new = self._changes.name(source.owner), (self._aliases[source.item],)
                if len(parts) > 1 and new == (bare_name(stored),):
                    new = split_name(stored)[1:]
            if new != parts:
                self._put(node.start, bound.token(node.start, 2 * len(parts) - 2).end, parts[-1], new[-1], dotted(*new))

    def _columns(self) -> None:
        for token, one in self._bound.columns.values():
            if one.source is not None and one.ref is not None and one.name == one.ref.member:
                new = self._seen.get(one.source.item, {}).get(one.position) or self._changes.renamed.get(
                    one.ref, one.name
                )
                if new != one.name:
                    self._put(token.start, token.end, one.name, new)
