"""Keeps the meaning of a RETURN or BEGIN ATOMIC body when a relation that it uses gains or loses columns.

Like a view's query (:mod:`.view_resolution`), the body is resolved before the change. Only the places that the change can
affect are rewritten.
"""

from collections.abc import Collection, Iterator

from exdbsql.engine.query.definitions.routine_resolution import BindStatement, bound_statements
from exdbsql.engine.query.definitions.view_resolution import Edits, column_names, expansions
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.engine.query.semantics.name_log import NameLog, Referent
from exdbsql.schema.changes.view_dependencies import ColumnChange
from exdbsql.schema.lexer.identifiers import quote_name, quote_names
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.references import replaced
from exdbsql.schema.model.routine_types import user_type_name
from exdbsql.schema.model.stored_texts import StoredText
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.tree import find_all, walk
from exdbsql.schema.values.session_zone import in_utc


def _logged(
    bind: BindStatement, body: StoredText, dictionary: Dictionary
) -> list[tuple[int, syntax.Node, StatementContext, NameLog]]:
    """Like `bound_statements`, with the record of each statement's names."""
    logs: list[NameLog] = []

    def logging(tree: syntax.Statement, context: StatementContext) -> None:
        context.name_log = NameLog()
        logs.append(context.name_log)
        bind(tree, context)

    return in_utc(lambda: [(*found, logs[-1]) for found in bound_statements(logging, body, dictionary)])


def named_columns(bind: BindStatement, body: StoredText, dictionary: Dictionary, relation: str) -> set[str]:
    """The columns of a relation that a body reads by name. Raises the errors of binding."""
    found = set()
    for _, tree, _, log in _logged(bind, body, dictionary):
        names = {id(source): name for name, source in log.relations.values()}
        for one in filter(None, map(log.columns.get, find_all(tree, syntax.ColumnRef))):
            if one.source and names.get(id(one.source), one.source.table and one.source.table.name) == relation:
                found.add(one.position)
    return {name for position, name in enumerate(column_names(relation, dictionary)) if position in found}


def resolved_body(bind: BindStatement, body: StoredText, before: Dictionary, change: ColumnChange) -> str:
    """The text that means after the change what the body means before it. Raises the errors of binding."""
    # A result of the relation's row type must follow its columns.
    keeps_stars = change.is_rename or user_type_name(body.owner.result) == change.relation
    edits: Edits = {}
    for offset, statement, context, log in _logged(bind, body, before):
        tree = statement
        if body.owner.body_form == "return":  # The text has the only select item, which takes no label.
            tree = next(iter(find_all(tree, syntax.Target))).value
        found = expansions(
            context.text,
            tree,
            NameLog(joins=log.joins, stars={} if keeps_stars else _stars(tree, log, change.relation)),
        )
        _protect_names(found, tree, log, change.new_names)
        found |= _numbered_groups(tree, log, change.new_names)
        if change.drops:
            found |= _insert_lists(tree, context, log, change.relation)
        edits |= {(offset + start, offset + end): text for (start, end), text in found.items()}
    return replaced(body.text, edits)


def _stars(tree: syntax.Node, log: NameLog, relation: str) -> dict[syntax.Expression, list[Referent]]:
    """The stars to expand. The fields of an argument cannot be qualified, and a row of the relation's type must grow."""
    operands = (cast.operand for cast in find_all(tree, syntax.Cast) if cast.type.parts[-1] == relation)
    rows = [one for one in operands if isinstance(one, syntax.Row)]
    return {
        star: columns
        for star, columns in log.stars.items()
        if any(one.qualifier for one in columns) and not any(star in row.fields for row in rows)
    }


def _protect_names(edits: Edits, tree: syntax.Node, log: NameLog, names: Collection[str]) -> None:
    """Qualify the columns, and number the arguments, that a new column with one of the names could capture."""
    for node in find_all(tree, syntax.ColumnRef):
        if node.parts[-1] not in names:
            continue
        if node in log.arguments:
            position, fields = log.arguments[node]
            edits[node.start, node.end] = "".join((f"${position + 1}", *(f".{quote_name(one)}" for one in fields)))
        elif (column := log.columns.get(node)) and column.qualifier:
            edits[node.start, node.end] = ".".join(map(quote_name, (*column.qualifier, column.name)))
    for target in find_all(tree, syntax.Target):  # A select item keeps the name that it has from an argument.
        if log.labels.get(target) in names and any(node in log.arguments for node in walk(target)):
            edits[target.end, target.end] = f" AS {quote_name(log.labels[target])}"


def _numbered_groups(tree: syntax.Node, log: NameLog, names: Collection[str]) -> Edits:
    """Number the select items that GROUP BY names, because it prefers a column of the same name."""
    edits: Edits = {}
    for select in find_all(tree, syntax.Select):
        labels = [
            one.label or log.labels.get(one)
            for one in select.targets
            for _ in log.stars.get(one.value, log.fields.get(one.value, [one]))
        ]
        for key in select.group:
            if not isinstance(key, syntax.ColumnRef) or key in log.columns or key in log.arguments:
                continue
            if len(key.parts) == 1 and key.parts[0] in names and key.parts[0] in labels:
                edits[key.start, key.end] = str(labels.index(key.parts[0]) + 1)
    return edits


def _insert_lists(tree: syntax.Node, context: StatementContext, log: NameLog, relation: str) -> Edits:
    """List the columns that each INSERT into the relation fills by position."""
    edits: Edits = {}
    for table, at, source in _inserts(tree, context.text):
        width = next((log.inserted[node] for node in walk(source) if node in log.inserted), 0)
        if width and context.relation_name(table) == relation:
            edits[at, at] = f" ({quote_names(column_names(relation, context.dictionary)[:width])})"
    return edits


def _inserts(tree: syntax.Node, text: str) -> Iterator[tuple[syntax.TableRef, int, syntax.Node]]:
    """The target, the offset for a list of columns, and the values of each INSERT."""
    for insert in find_all(tree, syntax.Insert):
        if insert.source is not None:
            yield insert.table, (insert.table.alias or insert.table).end, insert.source
    for merge in find_all(tree, syntax.Merge):
        for when in merge.whens:
            if when.values is not None:
                tokens = scan(text[: when.values.start], when.start)
                yield merge.table, [token.end for token in tokens if token.is_word("insert")][-1], when.values
