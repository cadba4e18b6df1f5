"""Rewrites DDL so that it names each user-defined operator that it uses, as ``OPERATOR("stored name")``.

Any other operator in a stored text is a built-in one, so a later CREATE OPERATOR changes no definition. Only the types
of the operands tell which operator a symbol means. The symbols in question therefore get numbers, and the definitions
that the statement would make are bound once (`OperatorTrial`).
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.changes.uses import new_texts
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.tokens import scan, tokenize
from exdbsql.schema.model.ddl_statements import CreateTableLike
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.references import Edits, replaced
from exdbsql.schema.model.search_path import Names
from exdbsql.schema.model.stored_calls import trees
from exdbsql.schema.syntax import nodes, operators
from exdbsql.schema.syntax.spans import operand_start, operator_site
from exdbsql.schema.syntax.tree import walk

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


def _run(trial: operators.OperatorTrial, sql: str, dictionary: Dictionary) -> None:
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
