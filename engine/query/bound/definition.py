"""`BoundDefinition`: the tree of a stored text, in which each name refers to an object."""

from collections.abc import Iterator
from functools import cached_property
from itertools import chain, islice
from typing import cast

from exdbsql.engine.query.binder.definitions import selected
from exdbsql.engine.query.bound.binding import bind_text, column_names, parsed_statements, prefix_of, row_type_of
from exdbsql.engine.query.bound.fixed_columns import fixed_targets, joined_items
from exdbsql.engine.query.semantics.name_log import Author, NameLog, Referent
from exdbsql.engine.query.semantics.scope import Source
from exdbsql.schema.bound.refs import database_of, spelled_objects, user_type_ref
from exdbsql.schema.ddl.routine_constants import named_routine
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, sibling_name
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan, top_level
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes, Ref, routine_ref
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.search_path import STORED_PATH, Names, SearchPath
from exdbsql.schema.model.objects.access import SYSTEM_COLUMNS, ObjectKey
from exdbsql.schema.model.objects.routines import Routine, user_type_name
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.model.text.references import Edits, Reference, references_in, replaced
from exdbsql.schema.model.text.stored_calls import Call, calls_in
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import ParsedStatement
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.values.session_zone import in_utc
from exdbsql.schema.versioning.overrides import bind_stored, has_current_rules


class BoundDefinition:
    """Implements :class:`exdbsql.schema.model.binder.Definition`.

    Attributes:
        text: the stored text after a prefix of length `offset`.
        nodes: those of all its statements, parents first.
        error: why it binds under no rules, or None.
        current_error: why it does not bind under the current rules, or None.
    """

    def __init__(self, stored: StoredText, dictionary: Dictionary, author: Author | None = None) -> None:
        self.stored, self.dictionary = stored, dictionary
        self.text, self.offset = prefix_of(stored) + stored.text, len(prefix_of(stored))
        self.error: Error | None = None
        self.current_error: Error | None = None
        logs: list[NameLog] = []  # One for the current rules, and one for each fallback.

        def bind() -> list[ParsedStatement]:
            logs.append(NameLog(author))
            try:
                return bind_text(stored, dictionary, logs[-1])
            except Error as error:
                self.current_error = self.current_error or error
                raise

        try:
            statements, self.log = bind_stored(bind) if author else in_utc(bind_stored, bind), logs[-1]
        except Error as error:
            if isinstance(error, OperationalError):
                raise  # A cancellation says nothing about the text.
            statements, self.error = bind_stored(parsed_statements, stored), error
            # A new text keeps what was found before the error, or its execution would fail at an earlier name.
            self.log = logs[0] if author else NameLog()
        self.roots = [selected(one) if self.offset else one.tree for one in statements]
        self.nodes = [node for root in self.roots for node in walk(root)]

    def all[N: syntax.Node](self, kind: type[N]) -> list[N]:
        """The nodes of one class."""
        return [node for node in self.nodes if isinstance(node, kind)]

    def outside_statements(self) -> set[syntax.Node]:
        """The nodes of an expression that are in none of its subqueries."""
        return {node for root in self.roots for node in walk(root, lambda node: not isinstance(node, syntax.Statement))}

    def token(self, start: int, skipped: int = 0) -> Token:
        """The token at an offset, or a later one."""
        return next(islice(scan(self.text, start), skipped, None))

    def edited(self, edits: Edits) -> str:
        """The stored text after some edits."""
        text = replaced(self.text, edits)[self.offset :]
        return text if self.stored.place == "body" or text == self.stored.text else canonical_text(text)

    @property
    def built_ins(self) -> set[ObjectKey]:
        """See `Definition`."""
        return self.log.built_ins

    @cached_property
    def routines(self) -> dict[int, Routine]:
        """See `Definition`."""
        return {start - self.offset: routine for start, (routine, _) in self.log.calls.items()}

    @cached_property
    def named_routines(self) -> dict[Reference, Routine]:
        """The routine of each regproc or regprocedure constant."""
        names = Names(self.dictionary, SearchPath(database_of(self.stored), (PUBLIC_SCHEMA,)))
        found = references_in(self.stored.text)
        return {one.shifted(self.offset): routine for one in found if (routine := named_routine(one, names))}

    def callees(self, call: Call) -> list[Routine]:
        """The routine of a call. If the text does not bind, every overload for that number of arguments counts."""
        if self.error is None:
            return [self.routines[call.start]] if call.start in self.routines else []
        overloads = self.dictionary.routines.get(call.stored(database_of(self.stored)), ())
        return [one for one in overloads if one.takes(call.arguments)]

    @cached_property
    def columns(self) -> dict[syntax.Node, tuple[Token, Referent]]:
        """The name and the column for each ``t.c``, ``(row).c`` and ``c(row)``."""
        found = {}
        for node in self.nodes:
            if (one := self.log.columns.get(node.start)) and isinstance(
                node, syntax.ColumnRef | syntax.Field | syntax.Call
            ):
                skipped = (
                    2 * len(node.parts) - 2 if isinstance(node, syntax.ColumnRef) else isinstance(node, syntax.Field)
                )
                if (token := self.token(node.start, skipped)).value == one.name:
                    found[cast(syntax.Node, node)] = token, one
        return found

    @cached_property
    def stars(self) -> dict[syntax.Node, list[Referent]]:
        """The columns of each ``*``, ``t.*`` and ``(row).*``."""
        found = (node for node in self.nodes if isinstance(node, syntax.Star | syntax.Field))
        return {node: self.log.stars[node.start] for node in found if node.start in self.log.stars}

    def referents(self) -> Iterator[Referent]:
        """Every column that it reads."""
        yield from (one for _, one in self.columns.values())
        yield from chain(*self.stars.values(), *self.log.joins.values())

    @cached_property
    def unread_columns(self) -> dict[syntax.Target, Referent]:
        """The columns that only hold a place in a join (:mod:`exdbsql.engine.query.bound.fixed_columns`)."""
        fixed = {
            (item, at): one for item in self.all(syntax.DerivedTable) for at, one in enumerate(fixed_targets(item))
        }
        read = {(one.source.item, one.position) for one in self.referents() if one.source} if fixed else set()
        unread = (one for key, one in fixed.items() if key not in read and one.value in self.columns)
        return {one: self.columns[one.value][1] for one in unread}

    def can_fix_columns(self, source: Source) -> bool:
        """Whether a subquery can replace a joined table. It would have no sample, key, row type, system column or schema."""
        item, log, table = source.item, self.log, source.table
        if not isinstance(item, syntax.TableRef):
            return False
        listed = {one.start for one in chain(self.columns, self.stars)}
        peers = {one for join in self.all(syntax.Join) if item in joined_items(join) for one in joined_items(join)}
        return not (
            item.sample
            or (table and any(key.name in log.keys for key in table.unique_keys))
            or any(row.item is item and at not in listed for at, row in log.rows.items())
            or any(one.parts[-1] in SYSTEM_COLUMNS and one not in self.columns for one in self.all(syntax.ColumnRef))
            or any(one.alias == source.alias and one.item in peers - {item} for one in log.sources.values())
        )

    @cached_property
    def written(self) -> list[tuple[Token | None, Ref]]:
        """The columns and fields that it assigns, and the constraints of ON CONFLICT, each with its name in the text."""
        found: list[tuple[Token | None, Ref]] = []
        for change in () if self.error else self.all(syntax.Change):
            name = Names(self.dictionary, STORED_PATH).relation(change.table.parts)
            row = row_type_of(name, self.dictionary)
            for node in walk(change, lambda node: not isinstance(node, syntax.With)):
                by_position = (row.attributes or ())[: self.log.inserted.get(node, 0)]
                found += [(None, Ref("column", name, column)) for column, _ in by_position]
                if isinstance(node, syntax.TargetColumn):
                    found += self._path(node, row)
                elif isinstance(node, syntax.OnConflict) and node.constraint:
                    keyword = next(one for one in scan(self.text, node.start) if one.is_word("constraint"))
                    found.append((self.token(keyword.end), Ref("relation", sibling_name(name, node.constraint))))
        return found

    def _path(self, node: syntax.TargetColumn, row: SqlType) -> Iterator[tuple[Token, Ref]]:
        names = (one for one in top_level(scan(self.text, node.start)) if one.kind is not TokenKind.SYMBOL)
        for token in islice(names, 1 + sum(isinstance(step, str) for step in node.path)):
            yield token, Ref("column", relation_of(row.name), token.value)
            row = dict(row.attributes or ())[token.value]
            row = row.element or row

    @cached_property
    def references(self) -> set[Ref]:
        """See `Definition`."""
        routines = chain(self.routines.values(), *map(self.callees, calls_in(self.stored.text)))
        spelled = spelled_objects(self.stored, self.dictionary).values()
        return {*spelled, *map(routine_ref, routines), *self.resolved_objects()}

    def resolved_objects(self) -> Iterator[Ref]:
        """The columns and keys that it uses, and the routines and types of its constants."""
        unread = set(map(id, self.unread_columns.values()))
        yield from (one.ref for one in self.referents() if one.ref and id(one) not in unread)
        yield from (Ref("relation", name) for name in self.log.keys)
        yield from map(routine_ref, self.named_routines.values())
        yield from (ref for _, ref in self.written)
        yield from filter(None, map(user_type_ref, self.log.types))
        yield from (Ref("type", name) for name in self.log.constructors.values())

    @cached_property
    def row_stars(self) -> dict[syntax.Node, str]:
        """The stars that supply a whole row, with the name of its type. Unlike others, they grow with that type."""
        rows = self.log.constructors
        found: dict[syntax.Node, str] = {
            star: rows[row.start] for row in self.all(syntax.Row) if row.start in rows for star in row.fields
        }
        if self.stored.place == "body" and self.roots and (result := user_type_name(self.stored.owner.result)):
            found |= dict.fromkeys(walk(self.roots[-1]), result)
        return {star: name for star, name in found.items() if star in self.stars and self._has_all(star, name)}

    def _has_all(self, star: syntax.Node, name: str) -> bool:
        is_known = name in self.dictionary.types or name in self.dictionary.tables or name in self.dictionary.views
        return is_known and [one.name for one in self.stars[star]] == column_names(name, self.dictionary)

    def is_equivalent(self, other: BoundDefinition, changes: Changes) -> bool:
        """See `Definition`."""
        for (node, old), new in zip(self.joined_rows.items(), other.joined_rows.values(), strict=False):
            if (kept := [one.name for one in old if one.ref not in changes.dropped]) != [one.name for one in new]:
                shows_more = len(new) > len(kept) and has_current_rules() and not self._is_counted(node)
                sources = (self.log.sources.get(one.start) for one in self.items_of_row(node))
                reshaped = (one for one in sources if one and one.owner in changes.reshaped)
                if any(shows_more or self.can_fix_columns(one) for one in reshaped):
                    return False
        return [one for _, one in self.meaning(changes)] == [one for _, one in other.meaning(Changes())]

    def _is_counted(self, node: syntax.Node) -> bool:
        return any(one.name == "count" and not one.is_distinct and node in one.args for one in self.all(syntax.Call))

    @cached_property
    def joined_rows(self) -> dict[syntax.Node, list[Referent]]:
        """The columns of each whole row of a join. They stay the same wherever `can_fix_columns` holds."""
        partial = {*self.columns, *self.stars, *(one.operand for one in self.all(syntax.Field))}
        found: dict[syntax.Node, list[Referent]] = {}
        for node in (one for one in self.nodes if isinstance(one, syntax.ColumnRef | syntax.Star)):
            row = self.log.rows.get(node.start)
            if row and row.joined and not (row.owner or node in partial):
                pairs = zip(row.names, row.joined, strict=True)
                found[node] = [Referent(name, one.source, one.index, (), False) for name, one in pairs]
        return found

    def items_of_row(self, node: syntax.Node) -> list[syntax.FromItem]:
        """The items of the joins that have the alias of one of the `joined_rows`."""
        alias = self.log.rows[node.start].alias
        joins = (one for one in self.all(syntax.Join) if one.alias and one.alias.name == alias)
        return [item for join in joins for item in joined_items(join)]

    def meaning(self, changes: Changes) -> list[tuple[syntax.Node, object]]:
        """What each node means, with the names that the objects have after some changes."""
        log, numbers = self.log, {node: number for number, node in enumerate(self.all(syntax.FromItem))}
        is_reshaped = any(one.owner in changes.reshaped for one in log.sources.values())

        def column(one: Referent) -> object:
            ref, item = one.ref, one.source and one.source.item
            return item and numbers.get(item), changes.column(ref.name, ref.member) if ref else one.name

        def of(node: syntax.Node) -> Iterator[object]:
            if node in self.columns:
                yield column(self.columns[node][1])
            if node in self.stars and node not in self.row_stars:
                yield [(one.name, column(one)) for one in self.stars[node]]
            if isinstance(node, syntax.ColumnRef | syntax.Star):
                row = None if node in self.columns else log.rows.get(node.start)
                yield "row", row and row.item and numbers.get(row.item), log.arguments.get(node.start)
            elif isinstance(node, syntax.Target):
                yield node.label or log.labels.get(node.start)
            elif isinstance(node, syntax.Join):
                # Two concurrent changes can make a common column, so NATURAL survives no change of columns.
                yield list(map(column, log.joins.get(node.start, ()))), node.is_natural and is_reshaped
            elif isinstance(node, syntax.Call | syntax.Operation):
                yield node.start in log.calls and changes.routine(log.calls[node.start][0]).key

        return [(node, one) for node in self.nodes for one in of(node)]
