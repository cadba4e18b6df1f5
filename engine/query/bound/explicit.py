"""Spells out what a definition leaves to the binder, so that no new column or overload can change it."""

from collections.abc import Container, Iterator

from exdbsql.engine.query.bound.binding import column_names
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.bound.fixed_columns import as_subquery, fixed_targets, joined_items
from exdbsql.engine.query.bound.printer import dotted, keep_labels, overload_name
from exdbsql.engine.query.semantics.name_log import Referent
from exdbsql.engine.query.semantics.overloads import arrangement
from exdbsql.schema.lexer.identifiers import quote_name, quote_names
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes
from exdbsql.schema.model.objects.routines import PSEUDO_TYPES, Routine
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.model.text.references import Edits
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.spans import Span, operand_spans, operand_start, operator_site
from exdbsql.schema.syntax.tree import find_all, walk


def explicit_text(bound: BoundDefinition, changes: Changes, after: Dictionary) -> str:
    """An equivalent text for the same dictionary. It has qualified columns, and neither ``*`` nor NATURAL.

    Arguments, whole rows and calls are spelled out only if the changes introduce their names.
    """
    names = {bare_name(name) for name in changes.renamed.values()}
    names.update(bare_name(ref.name) for ref in changes.renamed if ref.kind == "relation")
    resized = set()
    for owner in changes.reshaped:
        old, new = column_names(owner, bound.dictionary), column_names(changes.name(owner), after)
        names |= set(new).difference(old)
        resized.update([owner] * (len(old) != len(new)))
    edits = _qualified_columns(bound, names) | _numbered_groups(bound, names) | _join_columns(bound)
    edits |= _fixed_relations(bound, changes, resized)
    for node in bound.nodes if changes.overloaded else ():
        _pin_call(bound, node, changes, after, edits)
    keep_labels(bound, edits, _protect_values(bound, names, edits))
    while True:  # The list for ``(row).*`` repeats the text of the row, so that has to be final.
        for star in reversed(bound.stars):
            if bound.row_stars.get(star) not in resized:
                _expand(bound, star, edits)
        text = bound.edited(edits)
        if not edits or ").*" not in canonical_text(text):
            break
        bound, edits = BoundDefinition(bound.stored._replace(text=text), bound.dictionary), {}
    if changes.dropped and bound.all(syntax.Join):
        return _without_dropped(BoundDefinition(bound.stored._replace(text=text), bound.dictionary), changes)
    return text


def _qualified_columns(bound: BoundDefinition, names: Container[str]) -> Edits:
    """Only a statement has several relations. A conflict target takes no qualifier."""
    plain = bound.outside_statements()
    plain.update(node for element in bound.all(syntax.IndexElement) for node in walk(element))
    edits = {}
    for node, (_, one) in bound.columns.items():
        is_value = one.source is not None and one.source.is_scalar and one.name not in names
        if isinstance(node, syntax.ColumnRef) and one.qualifier and node not in plain and not is_value:
            edits[node.start, node.end] = dotted(*one.qualifier, one.name)
    return edits


def _protect_values(bound: BoundDefinition, names: set[str], edits: Edits) -> Iterator[tuple[int, str]]:
    """Number the arguments, and mark the whole rows, that have one of the names. Yield each offset and name."""
    for node in (one for one in bound.all(syntax.ColumnRef) if names.intersection(one.parts)):
        if (position := bound.log.arguments.get(node.start)) is not None:
            number = f"${position + 1}"
            edits[node.start, node.end] = (
                f"({number}).{quote_name(node.parts[-1])}" if node in bound.columns else number
            )
        elif len(node.parts) == 1 and node.start in bound.log.rows:
            edits[node.start, node.end] = f"coalesce({quote_name(node.parts[0])}.*)"  # A list would expand a bare star.
        else:
            continue
        yield node.start, node.parts[-1]


def _numbered_groups(bound: BoundDefinition, names: Container[str]) -> Edits:
    """Number the select items that GROUP BY names, because it prefers a column of the same name."""
    edits, log = {}, bound.log
    for select in bound.all(syntax.Select):
        labels = [
            one.label or log.labels.get(one.start) for one in select.targets for _ in bound.stars.get(one.value, [one])
        ]
        for key in (node for item in select.group for node in find_all(item, syntax.ColumnRef)):
            is_label = not any(key.start in known for known in (log.columns, log.arguments, log.rows))
            if is_label and key.parts[0] in names and key.parts[0] in labels:
                edits[key.start, key.end] = str(labels.index(key.parts[0]) + 1)
    return edits


def _join_columns(bound: BoundDefinition) -> Edits:
    edits: Edits = {}
    for join in (one for one in bound.all(syntax.Join) if one.is_natural):
        common, end = [one.name for one in bound.log.joins[join.start][::2]], (join.end, join.end)
        edits[join.start, join.start + len("natural")] = ""
        edits[end] = (f" USING ({quote_names(common)})" if common else " ON true") + edits.get(end, "")
    return edits


def _fixed_relations(bound: BoundDefinition, changes: Changes, resized: Container[str]) -> Edits:
    """Replace changed tables by subqueries (:mod:`exdbsql.engine.query.bound.fixed_columns`)."""
    hidden = filter(_has_hidden_column, bound.stars.values())
    items: set[object] = {one.source.item for columns in hidden for one in columns if one.source}
    items.update(one for node in bound.joined_rows for one in bound.items_of_row(node))
    by_position, edits = _aliased_by_position(bound), Edits()
    for item in bound.all(syntax.TableRef):
        if (source := bound.log.sources.get(item.start)) and source.owner in changes.reshaped:
            is_fixed = item in items or (item in by_position and source.owner in resized)
            if is_fixed and bound.can_fix_columns(source):
                edits |= as_subquery(bound.text, item, source)
    return edits


def _aliased_by_position(bound: BoundDefinition) -> set[syntax.FromItem]:
    return {one for join in bound.all(syntax.Join) if join.alias and join.alias.columns for one in joined_items(join)}


def _without_dropped(bound: BoundDefinition, changes: Changes) -> str:
    """The text without the unread columns that are dropped. NULL keeps a position that an alias may count."""
    lost = {target: one.name for target, one in bound.unread_columns.items() if one.ref in changes.dropped}
    edits = {}
    for item in bound.all(syntax.DerivedTable):
        if lost.keys() & (targets := fixed_targets(item)):
            count = len(targets if item in _aliased_by_position(bound) else item.alias.columns if item.alias else ())
            edits[targets[0].start, targets[-1].end] = ", ".join(
                f"NULL AS {quote_name(one.label or lost[one])}" if one in lost else bound.text[one.start : one.end]
                for at, one in enumerate(targets)
                if one not in lost or at < count
            )
    return bound.edited(edits)


def _has_hidden_column(columns: list[Referent]) -> bool:
    names = [one.name for one in columns]
    return any(not one.qualifier and names.count(one.name) > 1 for one in columns)


def _expand(bound: BoundDefinition, star: syntax.Node, edits: Edits) -> None:
    columns, first = bound.stars[star], bound.token(star.start)
    names = [one.name for one in columns]
    if not columns or _has_hidden_column(columns):
        return
    listed = ", ".join(dotted(*(one.qualifier or getattr(star, "parts", ())), one.name) for one in columns)
    if first.is_word("table"):
        edits[first.start, first.end] = f"SELECT {listed} FROM"
    elif isinstance(star, syntax.Star):
        edits |= {(star.start, star.end): listed} if star.end > star.start else {}
    else:
        start, end = operand_start(bound.text, star), bound.token(first.end).end
        if not any(start <= at < end for at, _ in edits):
            fields = ", ".join(bound.text[start : first.end] + quote_name(name) for name in names)
            edits[start, end] = listed if columns[0].qualifier else fields


def _pin_call(bound: BoundDefinition, node: syntax.Node, changes: Changes, after: Dictionary, edits: Edits) -> None:
    """If a call has a new candidate, give a built-in function its schema, and a routine its exact argument types."""
    if not isinstance(node, syntax.Call | syntax.Operation):
        return
    if node.start not in bound.log.calls:
        is_plain = isinstance(node, syntax.Call) and not (node.is_sql_form or node in bound.columns)
        if is_plain and (name := bare_name(str(node.name))) in map(bare_name, changes.overloaded):
            edits[_name_span(bound, node)] = dotted("pg_catalog", name)
        return
    routine, types = bound.log.calls[node.start]
    if changes.routine(routine).name not in changes.overloaded:
        return
    if not casts_select(node, changes.routine(routine), after):
        edits[_name_span(bound, node)] = overload_name(routine)
    if isinstance(node, syntax.Quantified):
        types = types[:1] if isinstance(node.right, syntax.Query) else [types[0], f"{types[1]}[]"]
    for (start, end), kind in zip(operand_spans(bound.text, node), types, strict=False):
        is_exact = bound.text[start:end].lower().endswith(closing := f" as {kind})") and bound.token(start).is_word(
            "cast"
        )
        if kind.removesuffix("[]") not in PSEUDO_TYPES and not is_exact:
            edits[start, start] = edits.get((start, start), "") + "cast("
            edits[end, end] = closing + edits.get((end, end), "")


def _name_span(bound: BoundDefinition, call: syntax.Node) -> Span:
    if isinstance(call, syntax.Operation):
        return operator_site(bound.text, call)[0]
    return call.start, next(one.start for one in scan(bound.text, call.start) if one.is_symbol("("))


def casts_select(call: syntax.Call | syntax.Operation, routine: Routine, dictionary: Dictionary) -> bool:
    """Whether arguments of a routine's declared types rule out its other overloads. A pseudo-type has no cast."""
    if isinstance(call, syntax.Operation):
        return not any(one.type in PSEUDO_TYPES for one in routine.inputs)
    names = [arg.name if isinstance(arg, syntax.NamedArgument) else None for arg in call.args]

    def taken(one: Routine) -> list[str] | None:
        if (found := arrangement(one.inputs, names, expands=not call.is_variadic)) is None:
            return None
        used = (one.inputs[at] for at in found[0])
        return [arg.type.removesuffix("[]" * (found[1] and arg.mode == "variadic")) for arg in used]

    own = taken(routine) or []
    rivals = [taken(one) for one in dictionary.routines.get(routine.name, ()) if one.signature != routine.signature]
    is_generic = any(kind.removesuffix("[]") in PSEUDO_TYPES for kind in own)
    return own not in rivals and not (is_generic and any(rivals))
