"""Parses jsonpath (PostgreSQL's manual, section 9.16.2; ISO 9075-2, 6.43 to 6.45).

Precedence, from lowest to highest: ``||``, ``&&``, ``!`` and predicates, ``+ -``, ``* / %``, unary signs, accessors. A
node is a tuple that starts with its kind, so a parsed path can be cached. The engine evaluates it.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.lexer.tokens import Token, TokenKind
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.memory.size_limits import check_parsing
from exdbsql.schema.syntax.reader import END, NUMBER, PARAMETER, STRING, Reader
from exdbsql.schema.threads.preemption import give_way, preempted
from exdbsql.schema.types.number_types import read_numeric
from exdbsql.schema.values.json_text import whole_number

Node = tuple[Any, ...]

_TOKEN: Final = re.compile(
    r"""\s*(?:
      (?P<number>(?:[0-9]+\.[0-9]*|\.[0-9]+|[0-9]+)(?:[eE][+-]?[0-9]+)?)
    | (?P<string>"(?:[^"\\]|\\.)*")
    | (?P<parameter>\$(?:\w+|"(?:[^"\\]|\\.)*"))
    | (?P<word>[^\W0-9][\w$]*)
    | (?P<symbol>\*\*|\|\||&&|==|!=|<>|<=|>=|[-+*/%$@.()\[\],?!<>{}])
    )""",
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r"\\(?:x(?P<byte>[0-9a-fA-F]{2})|u\{(?P<code>[0-9a-fA-F]{1,6})\}|(?P<other>.))", re.DOTALL)
_COMPARISONS: Final = {"==": "==", "!=": "!=", "<>": "!=", "<": "<", "<=": "<=", ">": ">", ">=": ">="}
_METHODS: Final = {
    **dict.fromkeys(("abs", "size", "type", "floor", "ceiling", "double", "keyvalue"), 0),
    **dict.fromkeys(("bigint", "boolean", "date", "integer", "number", "string"), 0),
    **dict.fromkeys(("datetime", "time", "time_tz", "timestamp", "timestamp_tz"), 1),
    "decimal": 2,
}
"""The greatest number of arguments of each method."""
_PREDICATES: Final = frozenset({"compare", "and", "or", "not", "unknown", "exists", "like_regex", "starts"})


class Path(NamedTuple):
    """A parsed path: whether it is strict, and its expression."""

    strict: bool
    root: Node


@text_cache(512)
def parse_path(text: str) -> Path:
    """The path that `text` stands for. Raises DataError 42601."""
    return _Parser(text).path()


def is_predicate(node: Node) -> bool:
    """Whether a node is true, false or unknown, rather than a sequence of items."""
    return node[0] in _PREDICATES


def _as_json_escape(found: re.Match[str]) -> str:
    """Spell an escape of jsonpath as JSON does. A backslash before another character has no effect."""
    if digits := found["byte"] or found["code"]:
        return json.dumps(chr(min(int(digits, 16), sys.maxunicode)))[1:-1]
    return found[0] if found["other"] in '"\\/bfnrtux' else "\\u000b" if found["other"] == "v" else found["other"]


def _misplaced(message: str) -> DataError:
    return DataError(message, sqlstate=sqlstate.SYNTAX_ERROR)


def _syntax_error(near: str) -> DataError:
    what = "at end" if near == END else f'at or near "{near}"'
    return DataError(f"syntax error {what} of jsonpath input", sqlstate=sqlstate.SYNTAX_ERROR)


def _scan(text: str) -> Iterator[Token]:
    """The tokens of a path. Each has its text as its value, and a variable counts as a parameter."""
    at = 0
    while found := _TOKEN.match(text, at):
        if preempted:
            give_way()
        assert found.lastgroup is not None
        yield Token(TokenKind(found.lastgroup), found[found.lastgroup], at, at := found.end())
    if rest := text[at:].strip():
        raise _syntax_error(rest[0])


class _Parser(Reader):
    def __init__(self, text: str) -> None:
        check_parsing(text)
        super().__init__(text, list(_scan(text)))
        self.filters = self.brackets = 0

    def failure(self) -> DataError:
        return _syntax_error(self.tokens[self.at].value)

    def expect(self, *keys: str) -> None:
        if not self.accept(*keys):
            raise self.failure()

    def path(self) -> Path:
        strict = self.accept("strict")
        if not strict:
            self.accept("lax")
        root = self.any_of()
        if self.key != END:
            raise self.failure()
        return Path(strict, root)

    # predicates

    def any_of(self) -> Node:
        left = self.all_of()
        while self.accept("||"):
            left = ("or", self.predicate_of(left), self.predicate_of(self.all_of()))
        return left

    def all_of(self) -> Node:
        left = self.test()
        while self.accept("&&"):
            left = ("and", self.predicate_of(left), self.predicate_of(self.test()))
        return left

    def predicate_of(self, node: Node) -> Node:
        if not is_predicate(node):
            raise self.failure()
        return node

    def test(self) -> Node:
        if self.accept("!"):
            if self.key == "exists":
                return ("not", self.test())
            self.expect("(")
            inner = self.predicate_of(self.any_of())
            self.expect(")")
            return ("not", inner)
        if self.accept("exists", "("):
            inner = self.sum()
            self.expect(")")
            return ("exists", inner)
        left = self.sum()
        if is_predicate(left):
            return ("unknown", left) if self.accept("is", "unknown") else left
        if op := self.accept_one_of(*_COMPARISONS):
            return ("compare", _COMPARISONS[op], left, self.sum())
        if self.accept("starts", "with"):
            return ("starts", left, self.primary())
        if self.accept("like_regex"):
            pattern = self.string()
            return ("like_regex", left, pattern, self.string() if self.accept("flag") else "")
        return left

    def string(self) -> str:
        if self.key != STRING:
            raise self.failure()
        return str(self.literal())

    # arithmetic

    def sum(self) -> Node:
        left = self.product()
        while op := self.accept_one_of("+", "-"):
            left = ("arithmetic", op, left, self.product())
        return left

    def product(self) -> Node:
        left = self.signed()
        while op := self.accept_one_of("*", "/", "%"):
            left = ("arithmetic", op, left, self.signed())
        return left

    def signed(self) -> Node:
        if op := self.accept_one_of("+", "-"):
            return ("sign", op, self.signed())
        return self.accessed()

    def accessed(self) -> Node:
        """A primary with its accessors."""
        node = self.primary()
        while True:
            if self.accept("."):
                node = self.member(node)
            elif self.accept("["):
                node = self.subscripts(node)
            elif self.accept("?"):
                self.expect("(")
                self.filters += 1
                condition = self.predicate_of(self.any_of())
                self.filters -= 1
                self.expect(")")
                node = ("filter", node, condition)
            else:
                return node

    def primary(self) -> Node:
        if self.key in (NUMBER, STRING):
            return ("value", self.literal())
        if self.key == PARAMETER:
            name = self.take().value[1:]
            return ("variable", self.unquoted(name) if name.startswith('"') else name)
        for word, value in (("true", True), ("false", False), ("null", None)):
            if self.accept(word):
                return ("value", value)
        if self.accept("last"):
            if not self.brackets:
                raise _misplaced("LAST is allowed only in array subscripts")
            return ("last",)
        if self.accept("$"):
            return ("root",)
        if self.accept("@"):
            if not self.filters:
                raise _misplaced("@ is not allowed in root expressions")
            return ("current",)
        if self.accept("("):
            inner = self.any_of()
            self.expect(")")
            return inner
        raise self.failure()

    def literal(self) -> Any:
        kind, text = self.key, self.take().value
        if kind == NUMBER:
            return whole_number(text) if text.isdigit() else read_numeric(text)
        return self.unquoted(text)

    def unquoted(self, text: str) -> str:
        standard = _ESCAPE.sub(_as_json_escape, text)
        try:
            return str(json.loads(standard, strict=False))
        except ValueError:
            raise _syntax_error(text) from None

    # accessors

    def member(self, node: Node) -> Node:
        if self.accept("*"):
            return ("members", node)
        if self.accept("**"):
            return self.everything(node)
        if self.key == STRING:
            return ("member", node, self.string())
        if not self.is_label():
            raise self.failure()
        text = self.take().value
        if text.lower() in _METHODS and self.accept("("):
            return ("method", node, text.lower(), self.arguments(text.lower()))
        return ("member", node, text)

    def arguments(self, method: str) -> tuple[Any, ...]:
        args: list[Any] = []
        while self.key != ")" and len(args) < _METHODS[method] and (not args or self.accept(",")):
            is_negative = method == "decimal" and not self.accept("+") and self.accept("-")
            args.append(self.string() if method == "datetime" else -self.integer() if is_negative else self.integer())
        self.expect(")")
        return tuple(args)

    def everything(self, node: Node) -> Node:
        low, high = 0, -1
        if self.accept("{"):
            low = high = self.level()
            if self.accept("to"):
                high = self.level()
            self.expect("}")
        return ("everything", node, low, high)

    def level(self) -> int:
        return -1 if self.accept("last") else self.integer()

    def integer(self) -> int:
        if self.key != NUMBER or not self.tokens[self.at].value.isdigit():
            raise self.failure()
        return int(self.literal())

    def subscripts(self, node: Node) -> Node:
        if self.accept("*", "]"):
            return ("elements", node)
        self.brackets += 1
        ranges = self.list_of(lambda _: (self.sum(), self.sum() if self.accept("to") else None))
        self.brackets -= 1
        self.expect("]")
        return ("subscripts", node, tuple(ranges))
