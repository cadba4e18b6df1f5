"""Binds the definitions of a DDL statement under its author's settings, and writes the result into their texts.

- A user-defined operator becomes ``OPERATOR("stored name")``. Any other operator in a stored text is a built-in one.
- A function with candidates in several schemas of the path gets the schema of the best one.
- The call ``row.f`` becomes ``f(row)``.
- Strings get values that depend on no setting (:mod:`exdbsql.engine.query.bound.literals`).
"""

from collections.abc import Container, Iterator
from typing import Final

from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.bound.literals import date_edits, may_depend_on_session, name_edits
from exdbsql.engine.query.bound.printer import dotted
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.semantics.expansion import check_views
from exdbsql.engine.query.semantics.name_log import Author
from exdbsql.schema import sqlstate
from exdbsql.schema.bound.binder import call_name
from exdbsql.schema.bound.new_texts import with_new_texts
from exdbsql.schema.changes.routine_rules import completed
from exdbsql.schema.ddl.resolution import is_contested
from exdbsql.schema.ddl.resolving_reader import ResolvingReader
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.names.search_path import STORED_PATH, Names
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.statements.ddl_statements import DdlStatement
from exdbsql.schema.model.text.canonical import canonical_text
from exdbsql.schema.model.text.expressions import policy_expression
from exdbsql.schema.model.text.references import Edits
from exdbsql.schema.model.text.stored_calls import calls_in
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.operators import OTHER
from exdbsql.schema.syntax.parse import parse_query
from exdbsql.schema.syntax.spans import Span, operand_start, operator_site

_ATOMS: Final = (
    syntax.ColumnRef,
    syntax.Number,
    syntax.String,
    syntax.Call,
    syntax.Cast,
    syntax.Parameter,
    syntax.Subquery,
)
_CALL_ERRORS: Final = (sqlstate.FEATURE_NOT_SUPPORTED, sqlstate.AMBIGUOUS_FUNCTION)


def with_bound_definitions(
    statement: DdlStatement, author: Author, copied: Container[tuple[str, str]] = ()
) -> DdlStatement:
    """The statement with texts that mean in every session what they mean to their author.

    It raises the errors of dates and of the choice of a routine, which depend on the author. The execution reports
    all others.

    Args:
        statement: a result of `resolved_ddl`.
        author: its session.
        copied: the member's name and the text of those that come from stored definitions.
    """

    def rewrite(new: StoredText, known: Dictionary) -> str:
        if new.place == "query" and known.views:
            check_views(parse_query(new.text), Names(known, STORED_PATH))
        if (bare_name(new.member), new.text) in copied or not _may_depend_on(author.names, new):
            return new.text
        return deeply(lambda: _printed(_bound(new, known, author), author.names))

    return with_new_texts(statement, author.names.dictionary, rewrite)


def _may_depend_on(author: Names, new: StoredText) -> bool:
    may_call = author.has_operators or (author.dictionary.routines and ("(" in new.text or "." in new.text))
    return bool(may_call) or may_depend_on_session(new, author)


def _bound(new: StoredText, known: Dictionary, author: Author) -> BoundDefinition:
    if not isinstance(new.owner, Routine):
        return BoundDefinition(new, known, author)
    routine = completed(new.owner, known)
    bound = BoundDefinition(new := new._replace(owner=routine), known, author)
    if bound.error is None:
        return bound
    # Unlike in PostgreSQL, a new body may call its own routine.
    others = (one for one in known.routines.get(routine.name, ()) if one.signature != routine.signature)
    known = replace(known, routines=known.routines.set(routine.name, (*others, routine)))
    return BoundDefinition(new, known, Author(Names(known, author.names.path)))


def _printed(bound: BoundDefinition, author: Names) -> str:
    new = bound.stored
    if error := bound.error:
        error.position = error.statement = None
        if error.sqlstate in _CALL_ERRORS and author.dictionary.routines:
            raise error
    edits = _functions(bound, author)
    edits |= date_edits(bound) | name_edits(bound, author)
    for node in bound.nodes:  # An outer node comes first, and so does its opening parenthesis.
        for span, text in (
            _operator(bound, node) if isinstance(node, syntax.Operation) else field_call_edits(bound, node)
        ):
            edits[span] = edits.get(span, "") + text
    if not edits:
        return new.text
    if new.place in ("policy", "filter"):
        return policy_expression(bound.edited(edits))
    return canonical_text(bound.edited(edits), None if new.place in ("query", "body") else "")


def _functions(bound: BoundDefinition, author: Names) -> Edits:
    """The names of the calls that `resolved_ddl` has left to the binder."""
    reader, at = ResolvingReader(bound.text, tokenize(bound.text), author), bound.offset
    for call in (one for one in calls_in(bound.stored.text) if is_contested(one, author)):
        if routine := bound.routines.get(call.start):
            reader.replacements[at + call.start, at + call.end] = call_name(routine.name, bound.dictionary)
        else:
            reader.resolve_call(call, at)
    return reader.replacements


def field_call_edits(bound: BoundDefinition, node: syntax.Node) -> Iterator[tuple[Span, str]]:
    """The edits that turn the call ``row.f`` into ``f(row)``."""
    if (routine := bound.log.field_calls.get(node.start)) is None:
        return
    if isinstance(node, syntax.ColumnRef):
        yield (node.start, node.end), f"{call_name(routine.name, bound.dictionary)}({dotted(*node.parts[:-1])}.*)"
    elif isinstance(node, syntax.Field):
        start = operand_start(bound.text, node)
        yield (start, start), f" {call_name(routine.name, bound.dictionary)}("
        yield (node.start, bound.token(node.start, 1).end), ")"


def _operator(bound: BoundDefinition, node: syntax.Operation) -> Iterator[tuple[Span, str]]:
    """The name of a user-defined operator, and the parentheses that keep the precedence of its symbol."""
    if node.start not in bound.log.calls or len(node.name) == 1:
        return
    text, word = bound.text, bound.token(node.start)
    if word.value.isalpha() and not word.is_word("operator"):  # A keyword such as LIKE has no place for a name.
        return
    span, level, right = operator_site(text, node)
    yield span, f" OPERATOR({quote_name(bound.log.calls[node.start][0].name)}) "
    start, end = node.start if isinstance(node, syntax.Prefix) else operand_start(text, node), right[1]
    is_enclosed = [one.value for one in (*tokenize(text[:start])[-1:], *tokenize(text[end:])[:1])] == ["(", ")"]
    enclosed = [] if is_enclosed or level == OTHER else [(start, end)]
    if level < OTHER and isinstance(node, syntax.Operator | syntax.Quantified):
        enclosed += [] if isinstance(node.left, _ATOMS) else [(start, node.start)]
        enclosed += [] if isinstance(node, syntax.Quantified) or isinstance(node.right, _ATOMS) else [right]
    for first, last in enclosed:
        yield (first, first), "("
        yield (last, last), ")"
