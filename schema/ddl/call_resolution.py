"""Rewrites DDL so that it names the routine of each call whose meaning depends on the types of its arguments.

- A user-defined operator becomes ``OPERATOR("stored name")``. Any other operator in a stored text is a built-in one.
- A function with candidates in several schemas of the path gets the schema of the best one.
- The call ``row.f`` becomes ``f(row)``.

The calls in question get marks, and the definitions that the statement would make are bound once (`CallTrial`).
"""

from collections.abc import Collection, Iterator
from contextlib import nullcontext, suppress
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.schema.bound.binder import call_name, checked_definition, definition_binder
from exdbsql.schema.changes.uses import new_texts
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import DataError, Error, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import scan, tokenize
from exdbsql.schema.model.ddl_statements import CreateTableLike
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.references import Edits, replaced
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.stored_calls import Call, calls_in, trees
from exdbsql.schema.syntax import nodes, operators
from exdbsql.schema.syntax.spans import Span, operand_start, operator_site
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.versioning.startup import in_startup_schema

_ATOMS: Final = (nodes.ColumnRef, nodes.Number, nodes.String, nodes.Call, nodes.Cast, nodes.Parameter, nodes.Subquery)


class _Site(NamedTuple):
    """An operator in the text. `enclosed` has the spans that need parentheses if its precedence changes."""

    node: nodes.Operation
    span: tuple[int, int]
    enclosed: list[tuple[int, int]]


def call_edits(text: str, slices: Collection[Span], edits: Edits, names: Names) -> tuple[Edits, Edits]:
    """The edits for the calls in some spans of a statement. `edits` give it its other stored names.

    The first result has those for ``row.f``. If there are any, the edited statement must be resolved again.
    """
    sites, has_implied, fields = list[_Site](), False, list[tuple[tuple[str, ...], Edits]]()
    trial, marks = operators.CallTrial(names, {}, {}, {}), dict[Span, str]()
    for start, end in sorted(slices):
        for offset, tree in trees(text[start:end]) if names.has_operators or "." in text[start:end] else ():
            piece = text[start + offset : end]
            for node in walk(tree):
                if (
                    isinstance(node, nodes.Operation)
                    and len(node.name) != 1
                    and names.operators(node.name or (node.op,))
                ):
                    sites += _site(piece, start + offset, node)
                has_implied |= any(names.operators((op,)) for op, _, _ in operators.implied_operations(node))
                has_implied |= isinstance(node, nodes.Join) and bool(names.operators(("=",)))
                fields += _as_call(piece, start + offset, node, names)
        for call in (one for one in calls_in(text[start:end]) if _is_contested(one, names)):
            marks[start + call.start, start + call.end] = trial.placeholder(call.parts[0])
    if in_startup_schema():  # Its texts must equal those that release 0.3.0 stored.
        marks, fields = {}, []
    if not (sites or has_implied or marks or fields):
        return {}, {}
    marked = {one.span: f" OPERATOR({at} {_written(one.node)}) " for at, one in enumerate(sites)}
    marked |= {span: quote_name(name) for span, name in marks.items()}
    with nullcontext() if sites or has_implied else suppress(DataError, NotSupportedError, ProgrammingError):
        _run(trial, replaced(text, edits | marked), names.dictionary)  # The execution reports errors with positions.
    calls: Edits = {}
    for span, new in (edit for key, own in fields if trial.fields.get(key) == {True} for edit in own.items()):
        calls[span] = calls.get(span, "") + new
    found = {span: call_name(trial.functions[name]) for span, name in marks.items() if trial.functions[name]}
    for number, stored in trial.chosen.items():
        found[sites[number].span] = f" OPERATOR({quote_name(stored)}) "
        for start, end in sites[number].enclosed:
            found[start, start] = found.get((start, start), "") + "("
            found[end, end] = ")" + found.get((end, end), "")
    return calls, found


def _is_contested(call: Call, names: Names) -> bool:
    """Whether the first schema that has a routine for a call may not settle its meaning."""
    if call.is_operator or call.parts != (bare_name(call.parts[0]),):
        return False
    found = {one.name for one in names.routines(call.parts) if one.takes(call.arguments)}
    return (
        len(found) + ("pg_catalog" in names.searched[1:] and definition_binder().is_built_in_function(*call.parts)) > 1
    )


def _as_call(text: str, offset: int, node: nodes.Node, names: Names) -> Iterator[tuple[tuple[str, ...], Edits]]:
    """The key and the edits for a node that may be the call ``row.f``."""
    match node:
        case nodes.ColumnRef(parts=(*row, name)) if row and any(one.takes(1) for one in names.routines((name,))):
            call = f"{quote_name(name)}({'.'.join(map(quote_name, row))}.*)"
            yield node.parts, {(offset + node.start, offset + node.end): call}
        case nodes.Field(name=str(name)) if any(one.takes(1) for one in names.routines((name,))):
            start, (dot, last) = offset + operand_start(text, node), islice(scan(text, node.start), 2)
            edits = {(start, start): f" {quote_name(name)}(", (offset + dot.start, offset + last.end): ")"}
            yield operators.field_key(node.operand, name), edits


def _written(node: nodes.Operation) -> str:
    return ".".join([*map(quote_name, node.name[:-1]), node.op])


def _site(text: str, offset: int, node: nodes.Operation) -> Iterator[_Site]:
    """The site of a node, unless a keyword such as LIKE spells the operator."""
    word = next(scan(text, node.start))
    if word.value.isalpha() and not word.is_word("operator"):
        return
    span, level, right = operator_site(text, node)
    start, end = node.start if isinstance(node, nodes.Prefix) else operand_start(text, node), right[1]
    is_enclosed = [one.value for one in (*tokenize(text[:start])[-1:], *tokenize(text[end:])[:1])] == ["(", ")"]
    enclosed = [] if is_enclosed or level == operators.OTHER else [(start, end)]
    if level < operators.OTHER and isinstance(node, nodes.Operator | nodes.Quantified):
        enclosed += [] if isinstance(node.left, _ATOMS) else [(start, node.start)]
        enclosed += [] if isinstance(node, nodes.Quantified) or isinstance(node.right, _ATOMS) else [right]
    span, *enclosed = ((offset + first, offset + last) for first, last in (span, *enclosed))
    yield _Site(node, span, enclosed)


def _run(trial: operators.CallTrial, sql: str, dictionary: Dictionary) -> None:
    token = operators.current_trial.set(trial)
    try:
        (statement,) = parse_ddl(sql, dictionary.all_types)
        if isinstance(statement, CreateTableLike):
            message = "an expression that may use a user-defined operator is not supported beside LIKE"
            raise NotSupportedError(message, hint="Add the expression with ALTER TABLE.")
        for text, seen in new_texts(statement, dictionary):
            checked_definition(text, seen)
    except Error as error:
        error.position = error.statement = None
        raise
    finally:
        operators.current_trial.reset(token)
