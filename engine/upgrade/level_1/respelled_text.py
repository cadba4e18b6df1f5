"""Rewrites a statement that only the grammar of level 1 or 0 reads. The caller must verify the result."""

from itertools import pairwise

from exdbsql.engine.upgrade.level_1.grammar import LenientReader
from exdbsql.engine.upgrade.level_1.old_spellings import COALESCE, in_current_spelling
from exdbsql.schema.lexer.tokens import Token, scan, tokenize
from exdbsql.schema.model.text.references import Edits, dotted_name, replaced
from exdbsql.schema.syntax import nodes, operators
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.syntax.queries import read_statement
from exdbsql.schema.syntax.spans import expression_span, operand_spans
from exdbsql.schema.syntax.tree import walk
from exdbsql.schema.types.collations import CODE_POINT_COLLATIONS, built_in_collation


def without_old_spellings(text: str) -> str:
    """The statement in today's grammar. Raises ProgrammingError if level 1 cannot read it either."""
    text = _with_omitted_words(_with_current_tokens(text))
    while edits := next(filter(None, (_edits_for(text, node) for node in walk(parse_statement(text).tree))), None):
        text = replaced(text, edits)
    return text


def with_tight_prefixes(text: str) -> str:
    """Add the parentheses that level 0 implied around an operator such as ``~`` and its operand."""
    found = (node for node in walk(parse_statement(text).tree) if isinstance(node, nodes.Prefix))
    for start in sorted((node.start for node in found if node.op not in ("+", "-")), reverse=True):
        operand = start + tokenize(text[start:])[1].start
        _, end = expression_span(text, operand, operators.SIGN)
        text = replaced(text, {(start, start): "(", (end, end): ")"})
    return text


def _with_current_tokens(text: str) -> str:
    written = tokenize(text)
    known, parts, end = set(written), list[str](), 0
    for token in in_current_spelling(written):
        spelling = text[token.start : token.end] if token in known else f" {token.value} "
        parts.append(spelling if token.start == end else f" {spelling}")
        end = token.end
    return "".join(parts)


class _OmissionReader(LenientReader):
    """Records the keywords that it has not found."""

    __slots__ = ("omitted",)

    def __init__(self, text: str, tokens: list[Token]) -> None:
        super().__init__(text, tokens)
        self.omitted: Edits = {}

    def expect(self, *keys: str) -> None:
        """See `LenientReader`."""
        at, start = self.at, self.start
        super().expect(*keys)
        if self.at == at:
            self.omitted[start, start] = f" {keys[0]} "


def _with_omitted_words(text: str) -> str:
    read_statement(reader := _OmissionReader(text, tokenize(text)))
    return replaced(text, reader.omitted)


def _edits_for(text: str, node: nodes.Node) -> Edits:
    """Replace a node that stands for an old spelling."""
    match node:
        case nodes.Operator() if node.op == COALESCE:
            (start, middle), (right, end) = operand_spans(text, node)
            return {(start, end): f" coalesce({text[start:middle]}, {text[right:end]})"}
        case nodes.Call(name="like", schema=None, args=[_, _] | [_, _, _]):
            spans = list(operand_spans(text, node))
            pattern, operand, *escape = (f"({text[start:end]})" for start, end in spans)
            match = " ESCAPE ".join((f"{operand} LIKE {pattern}", *escape))
            return {(node.start, text.index(")", spans[-1][1]) + 1): f"({match})"}
    return {}


def without_collate_clauses(text: str) -> str:
    """The text without the clauses that name a code point collation. Releases up to 0.5.0 mostly ignored them."""
    tokens, edits = list(scan(text)) if "collate" in text.lower() else [], {}
    for at, (previous, token) in enumerate(pairwise(tokens), 1):
        name = dotted_name(tokens, at + 1) if text[token.start : token.end].lower() == "collate" else []
        if name and built_in_collation([one.value for one in name]) in CODE_POINT_COLLATIONS:
            edits[previous.end, name[-1].end] = ""
    return replaced(text, edits)
