"""Compiles long generated source in parts.

One call of `compile` holds the GIL and cannot be cancelled. It takes about a microsecond and 200 bytes for each
character, and its time is quadratic if a function has many variables and many nested scopes. Long source is therefore
divided into *parts*, which are compiled one at a time:

1. A part is a function that holds consecutive statements, an expression, or consecutive operands of one. Its call
   stands in their place, so the order of evaluation stays. A part of statements returns the jump that leaves it.
2. Each call of a long function or lambda makes new cells for its variables, and links its parts to them as closures.
3. The variables of enclosing comprehensions become arguments of a part.
4. A variable that only one part mentions is local to that part. It does not keep its value between two runs of the part.

Only the text is examined, because parsing it whole would hold the GIL too. The source has no strings or comments. No
line continues on the next, and binary operators and keywords stand between single spaces. A line with a semicolon stays
whole.
"""

from __future__ import annotations

import ast
import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import count, groupby, pairwise, takewhile
from types import CellType, CodeType, FunctionType
from typing import Any, Final, NamedTuple

from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.threads.recursion import recursive

_SHORT: Final = 60
"""Source of so many characters is hardly longer than the call of a part."""

_JUMPS: Final = {"_NEXT": object(), "_BREAK": object(), "_CONTINUE": object()}
_NAME: Final = re.compile(r"(?<![.\w])[A-Za-z_]\w*")
_ASSIGNED_IN_EXPRESSION: Final = re.compile(r"\b(\w+) := ")
_BRACKET: Final = re.compile(r"[][(){}]")
_BRACKETED: Final = re.compile(r"(?<=[\[({])#+")
_LAMBDA: Final = re.compile(r"(?:\blambda\b[^:]*: )+.*?(?=,| for |$)")
_LATER_CLAUSE: Final = re.compile(r" *(?:else|elif|except|finally)\b")
_LOOP: Final = re.compile(r" *(?:for|while) ")
_DEFINITION: Final = re.compile(r" *def \w+\((.*)\):")
_HEAD: Final = re.compile(r" *(?:(?:el)?if|while|for .+? in) (.*?):(?: |$)")
_VALUE: Final = re.compile(r" *(?!(?:del|raise|assert)\b)(?:.* [-+*|]?= )?(?:return |yield from |yield )?(.*[^:])$")
_ITEM_PREFIX: Final = re.compile(r"\*\*?|\w+ := |\w+=(?!=)|")
_NAMED_ITEM: Final = re.compile(r"\*\*|\w+=(?!=)|.*:(?!=)")


class _Line(NamedTuple):
    """An indented line, and the number of the line of the source that it stands for."""

    number: int
    text: str


class _Part(NamedTuple):
    name: str
    parameters: list[str]
    lines: list[_Line]
    mentioned: set[str]
    assigned: set[str]


def define_in_parts(
    name: str, source: str, scope: dict[str, Any], most: int, compiled: Callable[[str], CodeType]
) -> tuple[Callable[..., Any], dict[str, list[int]]]:
    """The function `name` that `source` defines. `compiled` gets parts of about `most` characters.

    The second result has, by the name of a part, the line of `source` for each of its lines.
    """
    lines = [_Line(number, text) for number, text in enumerate([*source.split("\n"), f"return {name}"], 1)]
    names = (f"_part{number}" for number in count())
    module, numbers = _Divider(most, names).function([], lines), dict[str, list[int]]()
    scope.update(_JUMPS)
    return module.linker(set(), scope, compiled, numbers).call({}), numbers


class _Linker(NamedTuple):
    """A compiled long function. Its body is the last of `codes`, and `free` are the outer variables that it needs."""

    name: str
    parameters: list[str]
    variables: set[str]
    free: set[str]
    codes: list[CodeType]
    inner: list[_Linker]
    scope: dict[str, Any]

    def call(self, outer: dict[str, CellType], *arguments: Any) -> Any:
        cells = outer | {name: CellType() for name in self.variables}
        for name, value in zip(self.parameters, arguments, strict=True):
            cells[name].cell_contents = value
        for inner in self.inner:
            cells[inner.name].cell_contents = partial(inner.call, {name: cells[name] for name in inner.free})
        for code in self.codes:
            part = FunctionType(code, self.scope, closure=tuple(map(cells.__getitem__, code.co_freevars)))
            cells[code.co_name].cell_contents = part
        return part()


class _Function(NamedTuple):
    """A divided function. `mentioned` has the names that it may take from outside."""

    name: str
    parameters: list[str]
    variables: set[str]
    mentioned: set[str]
    parts: list[_Part]
    inner: list[_Function]

    @recursive
    def linker(
        self, outer: set[str], scope: dict[str, Any], compiled: Callable[[str], CodeType], numbers: dict[str, list[int]]
    ) -> _Linker:
        """Compile the parts. `outer` are the variables of the enclosing functions."""
        free = outer & self.mentioned
        shared, codes = free | self.variables, []
        for part in self.parts:
            if preempted:
                give_way()
            lines = _closure(part, taken := part.mentioned & shared)
            numbers[part.name] = [line.number for line in lines]
            made: dict[str, Any] = {}
            exec(compiled("\n".join(line.text for line in lines)), made)  # noqa: S102  # holds no user text
            codes.append(made["enclosing"](*taken).__code__)
        inner = [one.linker(shared, scope, compiled, numbers) for one in self.inner]
        return _Linker(self.name, self.parameters, self.variables, free, codes, inner, scope)


def _closure(part: _Part, free: set[str]) -> list[_Line]:
    """The source of a function ``enclosing``, which takes the free variables of a part and returns the part."""
    head = [f"def enclosing({', '.join(free)}):", f" def {part.name}({', '.join(part.parameters)}):"]
    if assigned := free & part.assigned:
        head.append(f"  nonlocal {', '.join(assigned)}")
    number = part.lines[0].number
    return [*_lines(number, 0, *head), *_at_depth(part.lines, 2), _Line(number, f" return {part.name}")]


class _Divider:
    """Divides one function. A method returns source of about `room` characters at most, and moves the rest to parts."""

    def __init__(self, most: int, names: Iterator[str]) -> None:
        self._most, self._names = most, names
        self._parts: list[_Part] = []
        self._inner: list[_Function] = []
        self._number = 0

    def function(self, parameters: list[str], body: list[_Line]) -> _Function:
        declared = [line for line in body if line.text.startswith("nonlocal ", _depth(body[0]))]
        outer = {name for line in declared for name in _NAME.findall(line.text)}
        lines = self._block([line for line in body if line not in declared], self._most, in_loop=False)
        self._add([], lines, _effects(lines)[0])
        units: list[_Part | _Function] = [*self._parts, *self._inner]
        mentions = Counter(name for unit in units for name in yielding(unit.mentioned))
        assigned = set[str]().union(*(part.assigned for part in self._parts)) - outer - {"_outcome"}
        variables = {name for name in assigned if mentions[name] > 1}.union(parameters, (one.name for one in units))
        mentioned = mentions.keys() - assigned - variables
        return _Function(next(self._names), parameters, variables, mentioned, self._parts, self._inner)

    def _add(self, parameters: list[str], lines: list[_Line], assigned: set[str]) -> str:
        """Add a part, and return its call."""
        name, text = next(self._names), "\n".join(line.text for line in lines)
        assigned = assigned.union(_ASSIGNED_IN_EXPRESSION.findall(text))
        self._parts.append(_Part(name, parameters, lines, set(_NAME.findall(text)).difference(parameters), assigned))
        return f"{name}({', '.join(parameters)})"

    def _nested(self, parameters: str, body: list[_Line], visible: Sequence[str] = ()) -> str:
        """The call of a long function or lambda."""
        tree = ast.parse(f"lambda {parameters}: 0")
        names = list(dict.fromkeys([*(node.arg for node in ast.walk(tree) if isinstance(node, ast.arg)), *visible]))
        self._inner.append(_Divider(self._most, self._names).function(names, body))
        return f"{self._inner[-1].name}({', '.join(names)})"

    def _packed[T](self, units: list[T], room: int, size: Callable[[T], int], moved: Callable[[list[T]], T]) -> list[T]:
        """Replace runs of units with the units that `moved` gives, until they fit."""
        while (total := sum(map(size, units))) > max(room, _SHORT):
            runs, left = list[list[T]](), 0
            for unit in yielding(units):
                if size(unit) > left or not runs:
                    runs.append([])
                    left = self._most
                runs[-1].append(unit)
                left -= size(unit)
            units = list(map(moved, runs))
            if len(units) == 1 or sum(map(size, units)) >= total:
                break
        return units

    # statements

    @recursive
    def _block(self, lines: list[_Line], room: int, *, in_loop: bool) -> list[_Line]:
        if _size(lines) <= room:
            return lines
        statements = [self._statement(one, in_loop) for one in yielding(_statements(lines))]
        statements = self._packed(statements, room, _size, partial(self._moved_statements, in_loop))
        return [line for statement in statements for line in statement]

    def _statement(self, lines: list[_Line], in_loop: bool) -> list[_Line]:
        if _size(lines) <= self._most:
            return lines
        starts = [at for at, line in enumerate(lines) if _depth(line) == _depth(lines[0])]
        clauses = [lines[start:stop] for start, stop in pairwise([*starts, len(lines)])]
        room = self._most // len(clauses)
        return [line for head, *body in clauses for line in self._clause(head, body, room, in_loop)]

    def _clause(self, head: _Line, body: list[_Line], room: int, in_loop: bool) -> list[_Line]:
        """A simple statement, or one clause of a compound statement."""
        (number, text), inner = head, _depth(head) + 1
        if definition := _DEFINITION.fullmatch(text):
            return [head, *_lines(number, inner, f"return {self._nested(definition[1], body)}")]
        outline, self._number = _outline(text), number
        if ";" not in text and (found := _HEAD.match(outline) or _VALUE.match(outline)):
            start, stop = found.span(1)
            if rest := text[found.end() :]:
                body = _lines(number, inner, rest)
            text = text[:start] + self._contents(text[start:stop], room, ()) + text[stop : stop + 1]
        return [_Line(number, text), *self._block(body, room, in_loop=in_loop or bool(_LOOP.match(text)))]

    @recursive
    def _moved_statements(self, in_loop: bool, statements: list[list[_Line]]) -> list[_Line]:
        lines = [line for statement in statements for line in statement]
        at = partial(_lines, lines[0].number)
        assigned, kinds = _effects(lines)
        body, tests = [*_at_depth(lines, 1), *at(1, "return _NEXT")], []
        if in_loop and kinds & {ast.Break, ast.Continue}:
            body = [
                *at(0, "for _again in False, True:", " if _again: return _CONTINUE"),
                *body,
                *at(0, "return _BREAK"),
            ]
            tests = ["if _outcome is _BREAK: break", "if _outcome is _CONTINUE: continue"]
        if ast.Return in kinds:
            tests.append("if _outcome is not _NEXT: return _outcome")
        call = "yield from " * bool(kinds & {ast.Yield, ast.YieldFrom}) + self._add([], body, assigned)
        return at(_depth(lines[0]), f"_outcome = {call}", *tests)

    # expressions; `visible` are the variables of the enclosing comprehensions

    @recursive
    def _contents(self, text: str, room: int, visible: Sequence[str]) -> str:
        """What stands between two brackets."""
        if len(text) <= max(room, _SHORT):
            return text
        outline = _outline(text)
        if " for " in outline:
            return self._comprehension(text, outline, visible)
        if "," in outline:
            return self._items([item for item in _split(text, outline, ", ?") if item], room, visible)
        start = next(_ITEM_PREFIX.finditer(outline)).end()
        sides = _split(text[start:], outline[start:], "(?<=:) ?")  # of a dictionary's entry, or of a slice
        fitted = [self._expression(side.removesuffix(":"), room // len(sides), visible) for side in sides]
        return text[:start] + ": ".join(fitted)

    def _comprehension(self, text: str, outline: str, visible: Sequence[str]) -> str:
        start, clauses = outline.index(" for "), list[str]()
        written = _split(text[start + 1 :], outline[start + 1 :], " (?=for |if )")
        for is_loop, run in groupby(written, lambda clause: clause.startswith("for ")):
            alike = list(run)
            clauses += alike if is_loop else ["if " + " and ".join(f"({one.removeprefix('if ')})" for one in alike)]
        room, fitted = self._most // (len(clauses) + 1), []
        for clause in clauses:
            head, keyword, value = clause.partition(" in " if clause.startswith("for ") else "if ")
            fitted.append(head + keyword + self._expression(value, room, visible))
            visible = [*visible, *_NAME.findall(head)[1:]]
        return " ".join([self._contents(text[:start], room, visible), *fitted])

    def _items(self, items: list[str], room: int, visible: Sequence[str]) -> str:
        """The items of a display, or the arguments of a call."""
        plain = list(takewhile(lambda item: not _NAMED_ITEM.match(_outline(item)), yielding(items)))
        named = [self._contents(item, room // (len(items) - len(plain)), visible) for item in items[len(plain) :]]
        plain = [self._contents(item, self._most, visible) for item in plain]
        plain = self._packed(plain, room, _spaced, lambda run: "*" + self._moved(f"[{', '.join(run)}]", visible))
        return ", ".join(plain + named) + ","

    @recursive
    def _expression(self, text: str, room: int, visible: Sequence[str]) -> str:
        if len(text) > self._most:
            text = self._divided(text, visible)
        return text if len(text) <= max(room, _SHORT) else self._moved(text, visible)

    def _divided(self, text: str, visible: Sequence[str]) -> str:
        if _LAMBDA.match(text):
            head, _, value = text.partition(": ")
            body = _lines(self._number, 0, f"return {value}")
            return f"{head}: {self._nested(head.removeprefix('lambda'), body, _among(visible, value))}"
        outline = _outline(text)
        if " else " in outline:  # A tuple of the result is true, so a chain of OR can choose it.
            *branches, default = _split(text, outline, " (?:if|else) ")
            choices = [f"({test}) and ({value},)" for value, test in zip(branches[::2], branches[1::2], strict=True)]
            return f"({self._chain(' or ', [*choices, f'({default},)'], visible)})[0]"
        for operator in (" or ", " and "):
            if operator in outline:
                return self._chain(operator, _split(text, outline, operator), visible)
        spans = [found.span() for found in _BRACKETED.finditer(outline)]
        pieces = [text[start:stop] for start, stop in pairwise([0, *(at for span in spans for at in span), len(text)])]
        pieces[1::2] = [self._contents(piece, self._most // len(spans), visible) for piece in pieces[1::2]]
        return "".join(pieces)

    def _chain(self, operator: str, operands: list[str], visible: Sequence[str]) -> str:
        operands = [self._expression(operand, self._most, visible) for operand in operands]
        operands = self._packed(operands, self._most, _spaced, lambda run: self._moved(operator.join(run), visible))
        return operator.join(operands)

    @recursive
    def _moved(self, text: str, visible: Sequence[str]) -> str:
        return self._add(_among(visible, text), _lines(self._number, 0, f"return {text}"), set())


def _among(names: Sequence[str], text: str) -> list[str]:
    return sorted(set(names).intersection(_NAME.findall(text)))


def _outline(text: str) -> str:
    """An expression in which ``#`` replaces each character between brackets, and ``@`` each one of a lambda."""
    pieces, depth, start = [], 0, 0
    for bracket in yielding(_BRACKET.finditer(text)):
        is_opening = bracket[0] in "([{"
        depth += 1 if is_opening else -1
        if depth == is_opening:
            stop = bracket.start() + is_opening
            pieces.append(text[start:stop] if is_opening else "#" * (stop - start))
            start = stop
    outline = "".join([*pieces, text[start:]])
    return _LAMBDA.sub(lambda found: "@" * len(found[0]), outline) if "lambda" in outline else outline


def _split(text: str, outline: str, separator: str) -> list[str]:
    """Split a text where its outline has a pattern."""
    ends = [0, *(at for found in yielding(re.finditer(separator, outline)) for at in found.span()), len(text)]
    return [text[start:stop] for start, stop in zip(ends[::2], ends[1::2], strict=True)]


def _statements(lines: list[_Line]) -> list[list[_Line]]:
    """The statements of a block."""
    depth, statements = _depth(lines[0]), [[lines[0]]]
    for before, line in pairwise(yielding(lines)):
        if _depth(line) == depth and not (_LATER_CLAUSE.match(line.text) or before.text.startswith("@", depth)):
            statements.append([])
        statements[-1].append(line)
    return statements


def _effects(lines: list[_Line]) -> tuple[set[str], set[type]]:
    """The variables that statements assign other than by ``:=``, and the classes of their outer nodes."""
    todo: list[ast.AST] = [ast.parse("\n".join(line.text for line in _at_depth(lines, 0)))]
    assigned, kinds = set[str](), set[type]()
    while todo:
        kinds.add(type(node := todo.pop()))
        match node:
            case ast.Name(id=name, ctx=ast.Store() | ast.Del()) | ast.FunctionDef(name=name):
                assigned.add(name)
            case ast.ExceptHandler(name=str(name), body=body):
                assigned.add(name)
                todo += body
            case _ if not isinstance(node, ast.expr) or isinstance(getattr(node, "ctx", None), ast.Store):
                todo += ast.iter_child_nodes(node)
    return assigned, kinds


def _lines(number: int, depth: int, *texts: str) -> list[_Line]:
    return [_Line(number, " " * depth + text) for text in texts]


def _at_depth(lines: list[_Line], depth: int) -> list[_Line]:
    present = _depth(lines[0])
    return [_Line(number, " " * depth + text[present:]) for number, text in lines]


def _depth(line: _Line) -> int:
    return len(line.text) - len(line.text.lstrip(" "))


def _size(lines: list[_Line]) -> int:
    return sum(len(line.text) for line in lines)


def _spaced(operand: str) -> int:
    return len(operand) + 4
