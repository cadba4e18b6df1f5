"""Rewrites DDL so that it names each user-defined operator that it uses, as ``OPERATOR("stored name")``.

Any other operator in a stored text is a built-in one, so a later CREATE OPERATOR changes no definition. Only the types
of the operands tell which operator a symbol means. The symbols in question therefore get numbers, and the definitions
that the statement would make are bound once (`OperatorTrial`).
"""

from collections.abc import Iterable, Iterator
from itertools import accumulate
from typing import Final, NamedTuple

from exdbsql.schema.changes.view_dependencies import resolver
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.model.ddl_actions import SetType
from exdbsql.schema.model.ddl_statements import AlterTable, CreateTableLike
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.parts import changed_entries, parts_of
from exdbsql.schema.model.references import replaced
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.stored_calls import trees
from exdbsql.schema.model.stored_texts import StoredText, texts_of
from exdbsql.schema.syntax import nodes, operators
from exdbsql.schema.syntax.reader import Reader
from exdbsql.schema.syntax.tree import leftmost, walk

Edits = dict[tuple[int, int], str]

_DEPTH: Final = {"(": 1, ")": -1}
_ATOMS: Final = (nodes.ColumnRef, nodes.Number, nodes.String, nodes.Call, nodes.Cast, nodes.Parameter, nodes.Subquery)


class _Site(NamedTuple):
    """An operator in the text. `enclosed` has the spans that need parentheses if its precedence changes."""

    node: nodes.Operation
    span: tuple[int, int]
    enclosed: list[tuple[int, int]]


def operator_edits(text: str, slices: Iterable[tuple[int, int]], edits: Edits, names: Names) -> Edits:
    """The edits for the operators in some spans of a statement. `edits` give it its other stored names."""
    sites, has_implied = list[_Site](), False
    for start, end in sorted(slices):
        for offset, tree in trees(text[start:end]):
            for node in walk(tree):
                if (
                    isinstance(node, nodes.Operation)
                    and len(node.name) != 1
                    and names.operators(node.name or (node.op,))
                ):
                    sites += _site(text[start + offset : end], start + offset, node)
                has_implied |= any(names.operators((op,)) for op, _, _ in operators.implied_operations(node))
                has_implied |= isinstance(node, nodes.Join) and bool(names.operators(("=",)))
    if not (sites or has_implied):
        return {}
    trial = operators.OperatorTrial(names, {})
    numbered = {one.span: f" OPERATOR({at} {_written(one.node)}) " for at, one in enumerate(sites)}
    _run(trial, replaced(text, edits | numbered), names.dictionary)
    found: Edits = {}
    for number, stored in trial.chosen.items():
        found[sites[number].span] = f" OPERATOR({quote_name(stored)}) "
        for start, end in sites[number].enclosed:
            found[start, start] = found.get((start, start), "") + "("
            found[end, end] = ")" + found.get((end, end), "")
    return found


def _written(node: nodes.Operation) -> str:
    return ".".join([*map(quote_name, node.name[:-1]), node.op])


def _site(text: str, offset: int, node: nodes.Operation) -> Iterator[_Site]:
    """The site of a node, unless a keyword such as LIKE spells the operator."""
    reader = Reader(text)
    tokens, keys = reader.tokens, reader.keys
    index = {token.start: at for at, token in enumerate(tokens)}
    first, at = index[leftmost(node)], index[node.start]
    if tokens[at].value.isalpha() and keys[at] != "operator":
        return
    first += min(accumulate((_DEPTH.get(key, 0) for key in keys[first:at]), initial=0))
    reader.move_to(at)
    level = operators.next_precedence(reader)
    if isinstance(node, nodes.Prefix):
        level = operators.SIGN if level == operators.SUM else operators.OTHER
    operators.read_operator_name(reader)
    after = reader.at
    if isinstance(node, nodes.Quantified):
        reader.take()
    operators.read_expression(reader, operators.SIGN if isinstance(node, nodes.Quantified) else level)

    def span(start: int, end: int) -> tuple[int, int]:
        return offset + tokens[start].start, offset + tokens[end - 1].end

    enclosed = [] if first and (keys[first - 1], keys[reader.at]) == ("(", ")") else [span(first, reader.at)]
    if level < operators.OTHER and isinstance(node, nodes.Operator | nodes.Quantified):
        enclosed += [] if isinstance(node.left, _ATOMS) else [span(first, at)]
        enclosed += (
            [] if isinstance(node, nodes.Quantified) or isinstance(node.right, _ATOMS) else [span(after, reader.at)]
        )
    yield _Site(node, span(at, after), [] if level == operators.OTHER else enclosed)


def _run(trial: operators.OperatorTrial, sql: str, dictionary: Dictionary) -> None:
    token = operators.current_trial.set(trial)
    try:
        for text, seen in _new_texts(sql, dictionary):
            resolver().called_routines(text, seen)
    except Error as error:
        error.position = error.statement = None
        raise
    finally:
        operators.current_trial.reset(token)


def _new_texts(sql: str, before: Dictionary) -> Iterator[tuple[StoredText, Dictionary]]:
    """The texts that a statement stores or evaluates, each with the dictionary in which it is bound."""
    (statement,) = parse_ddl(sql, before.all_types)
    if isinstance(statement, CreateTableLike):
        message = "an expression that may use a user-defined operator is not supported beside LIKE"
        raise NotSupportedError(message, hint="Add the expression with ALTER TABLE.")
    made = before.with_ddl(statement)
    for part, _, old, new in changed_entries(parts_of(before), parts_of(made)):
        known = set() if old is None else {one.text for one in texts_of(part, old)}
        yield from ((one, made) for one in (() if new is None else texts_of(part, new)) if one.text not in known)
    if isinstance(statement, AlterTable) and (table := before.tables.get(statement.name)) is not None:
        for action in statement.actions:
            if isinstance(action, SetType) and action.using is not None:
                yield StoredText(action.using, "check", table), before
