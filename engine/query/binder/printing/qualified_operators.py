"""Rewrites stored text so that its operators and calls have the names that `CallNames` gives them.

``OPERATOR(schema.=)`` has another precedence, so the operation and its operands get parentheses. IS DISTINCT FROM,
NULLIF, CASE and USING have no qualified form, as in PostgreSQL.
"""

from itertools import accumulate, pairwise
from typing import Final

from exdbsql.engine.query.binder.printing import implicit_casts
from exdbsql.engine.query.binder.printing.call_names import CallNames
from exdbsql.engine.query.semantics import extension_operators
from exdbsql.schema.lexer.tokens import tokenize
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax import operators
from exdbsql.schema.syntax.reader import Reader
from exdbsql.schema.syntax.tree import leftmost, walk
from exdbsql.schema.types.sql_types import TEXT, SqlType, array_of
from exdbsql.schema.types.type_names import stored_type_sql

LIKE_OPERATORS: Final = {"like": "~~", "ilike": "~~*", "similar": "~"}
_DEPTH: Final = {"(": 1, ")": -1}


def with_qualified_operators(text: str, tree: syntax.Node, names: CallNames) -> str:
    """The text of a tree, with the schemas that it needs."""
    writer = _Writer(text, names)
    for node in reversed(list(walk(tree))):
        if node in names.types or isinstance(node, syntax.Call):
            writer.rewrite(node)
    return "".join(writer.pieces)


def _enclosed(text: str) -> str:
    """An operand, in parentheses unless it is a constant, a column or already enclosed."""
    tokens = tokenize(text)
    depths = list(accumulate(token.is_symbol("(") - token.is_symbol(")") for token in tokens))
    is_name = len(tokens) % 2 and all(token.is_symbol(".") for token in tokens[1::2])
    return text if is_name or all(depths[:-1]) else f"({text})"


class _Writer:
    """`pieces` has the text of each token and the space behind it. A rewritten node takes the piece of its first token."""

    def __init__(self, text: str, names: CallNames) -> None:
        self._reader, self._types, self._names = Reader(text), names.types, names
        starts = [token.start for token in self._reader.tokens if token.end > token.start]
        self._index = {start: at for at, start in enumerate(starts)}
        self.pieces = [text[start:end] for start, end in pairwise([*starts, len(text)])]

    def rewrite(self, node: syntax.Node) -> None:
        """Rewrite a node, after the nodes below it."""
        match node:
            case syntax.Operation(name=(_, *_)):
                pass
            case syntax.Operator():
                self._binary(node, node.op)
            case syntax.IsDistinct(is_symbol=True):
                if extension_operators.overload("<=>", (self._type(node.left), self._type(node.right))):
                    self._binary(node, "<=>")
            case syntax.Prefix():
                self._prefix(node)
            case syntax.Quantified():
                self._quantified(node, node.left, node.op, node.right, is_all=node.is_all)
            case syntax.InQuery():
                self._quantified(node, node.operand, "<>" if node.negated else "=", node.query, is_all=node.negated)
            case syntax.InList() if node.items:
                self._in_list(node)
            case syntax.Like():
                self._like(node)
            case syntax.Between():
                self._between(node)
            case syntax.Call():
                self._call(node)

    def _type(self, node: syntax.Node) -> SqlType | None:
        """The type of an expression, or of the first column of a query."""
        while isinstance(node, syntax.SetOperation):
            node = node.left
        if isinstance(node, syntax.Select) and node.targets:
            node = node.targets[0].value
        found = self._types.get(node)
        return found and found.unconstrained

    def _qualified(self, op: str, left: syntax.Node, right: SqlType | None) -> str | None:
        """The operator with its schema, if it needs one."""
        if op[-1].isalpha():
            return None
        given = self._type(left), right
        shown = self._names.operator(op, given, implicit_casts.of_operator(op, *given))
        return None if shown == op else shown

    def _text(self, first: int, end: int) -> str:
        return "".join(self.pieces[first:end]).rstrip()

    def _left(self, node: syntax.Node) -> tuple[int, str]:
        """The first token and the text of the left operand. The reader then stands at the operator."""
        first, at = self._index[leftmost(node)], self._index[node.start]
        first += min(accumulate((_DEPTH.get(key, 0) for key in self._reader.keys[first:at]), initial=0))
        self._reader.move_to(at)
        return first, _enclosed(self._text(first, at))

    def _right(self, above: int) -> str:
        first = self._reader.at
        operators.read_expression(self._reader, above)
        return _enclosed(self._text(first, self._reader.at))

    def _brackets(self) -> str:
        """The contents of the next parentheses or brackets."""
        reader = self._reader
        first, depth = reader.at, 0
        while depth := depth + (reader.key in ("(", "[")) - (reader.key in (")", "]")):
            reader.take()
        reader.take()
        return self._text(first + 1, reader.at - 1)

    def _replace(self, first: int, text: str) -> None:
        """Replace the tokens from `first` to the reader's position."""
        keys, end = self._reader.keys, self._reader.at
        old = "".join(self.pieces[first:end])
        text = text if (keys[first - 1], keys[end]) == ("(", ")") else f"({text})"
        self.pieces[first:end] = [text + old[len(old.rstrip()) :], *[""] * (end - first - 1)]

    def _binary(self, node: syntax.Operator | syntax.IsDistinct, op: str) -> None:
        shown = self._qualified(op, node.left, self._type(node.right))
        if isinstance(node.left, syntax.Row) and isinstance(node.right, syntax.Row):
            pairs, built_in = zip(node.left.fields, node.right.fields, strict=False), f"OPERATOR(pg_catalog.{op})"
            shown = built_in if any(self._qualified(op, a, self._type(b)) == built_in for a, b in pairs) else None
        if shown:
            reader = self._reader
            first, left = self._left(node)
            level = operators.next_precedence(reader)
            if level == operators.PREDICATE:  # [NOT] REGEXP
                reader.accept("not")
            operators.read_operator(reader)
            self._replace(first, f"{left} {shown} {self._right(level)}")

    def _prefix(self, node: syntax.Prefix) -> None:
        found = extension_operators.overload(node.op, given := (self._type(node.operand),))
        is_sign = node.op in ("+", "-")
        if (shown := self._names.operator(node.op, given, found.args if found else (None,))) != node.op:
            self._reader.move_to(first := self._index[node.start])
            operators.read_operator(self._reader)
            self._replace(first, f"{shown} {self._right(operators.COLLATE if is_sign else operators.OTHER)}")

    def _quantified(
        self, node: syntax.Node, operand: syntax.Node, op: str, values: syntax.Node, *, is_all: bool
    ) -> None:
        given = self._type(values)
        if shown := self._qualified(
            op, operand, given if isinstance(values, syntax.Query) else given and given.element
        ):
            reader = self._reader
            first, left = self._left(node)
            while reader.take().value not in ("any", "some", "all", "in"):
                pass
            right = self._right(operators.COLLATE) if reader.key == "array" else f"({self._brackets()})"
            self._replace(first, f"{left} {shown} {'ALL' if is_all else 'ANY'} {right}")

    def _in_list(self, node: syntax.InList) -> None:
        op, own = "<>" if node.negated else "=", self._type(node.operand)
        if not all(self._type(item) in (None, own) for item in node.items):
            self._comparisons(node, op)
        elif own and (shown := self._qualified(op, node.operand, own)):
            first, left = self._left(node)
            self._reader.move_to(self._reader.at + 1 + node.negated)
            values = f"ARRAY[{self._brackets()}]::{stored_type_sql(array_of(own))}"
            self._replace(first, f"{left} {shown} {'ALL' if node.negated else 'ANY'} ({values})")

    def _comparisons(self, node: syntax.InList, op: str) -> None:
        """Items of several types may each need another operator."""
        shown = [self._qualified(op, node.operand, self._type(item)) for item in node.items]
        if f"OPERATOR(pg_catalog.{op})" in shown:
            first, left = self._left(node)
            self._reader.move_to(self._reader.at + 2 + node.negated)
            tests = []
            for one in shown:
                tests.append(f"{left} {one or op} {self._right(0)}")
                self._reader.take()
            self._replace(first, (" AND " if node.negated else " OR ").join(tests))

    def _like(self, node: syntax.Like) -> None:
        function = "similar_to_escape" if node.kind == "similar" else "like_escape" if node.escape else None
        op = "!" * node.negated + LIKE_OPERATORS[node.kind]
        if shown := self._qualified(op, node.operand, TEXT if function else self._type(node.pattern)):
            first, left = self._left(node)
            self._reader.move_to(self._reader.at + 1 + node.negated + (node.kind == "similar"))
            right = self._right(operators.PREDICATE)
            if node.escape and self._reader.accept("escape"):
                right += f", {self._right(operators.PREDICATE)}"
            self._replace(first, f"{left} {shown} {f'{function}({right})' if function else right}")

    def _between(self, node: syntax.Between) -> None:
        bounds = [(">=", node.low), ("<=", node.high), (">=", node.high), ("<=", node.low)]
        shown = [self._qualified(op, node.operand, self._type(bound)) for op, bound in bounds]
        if any(shown):
            reader = self._reader
            first, left = self._left(node)
            reader.move_to(reader.at + 1 + node.negated)
            reader.accept_one_of("symmetric", "asymmetric")
            texts = {node.low: self._right(operators.NOT)}
            reader.expect("and")
            texts[node.high] = self._right(operators.PREDICATE)
            tests = [f"{left} {new or op} {texts[bound]}" for new, (op, bound) in zip(shown, bounds, strict=True)]
            text = " OR ".join(" AND ".join(tests[at : at + 2]) for at in (0, 2)[: 1 + node.symmetric])
            self._replace(first, f"NOT ({text})" if node.negated else text)

    def _call(self, node: syntax.Call) -> None:
        if not node.is_sql_form and (name := self._names.function(node)):
            first = self._index[node.start]
            end = self._reader.keys.index("(", first)
            self.pieces[first:end] = [name, *[""] * (end - first - 1)]
