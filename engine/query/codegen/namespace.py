"""The identifiers and globals of a generated function.

No name or string of a statement is part of the source. An identifier is either a fixed word of the generator (``txn``,
``row``, ``p0``, a function of the runtime) or is allocated here as ``_0``, ``_1`` and so on. Every string is a global.
An allocated identifier has a label, which may be any text. Labels appear only in the listing of EXPLAIN PYTHON, which
is never compiled.
"""

from __future__ import annotations

import ast
import keyword
import math
import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import field
from typing import Any, Final

from exdbsql.engine.mvcc.base.generated_code import define, define_cached
from exdbsql.engine.query.runtime import ALL_NAMES
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.threads.recursion import too_complex
from exdbsql.schema.versioning.overrides import with_overrides

_SHORT_SOURCE: Final = 500
_ALLOCATED: Final = re.compile(r"\b(_\d+)\b")
_FIXED_WORD: Final = re.compile(r"(?<![.\w])[A-Za-z]\w*")
_TEMPLATE_TOKEN: Final = re.compile(r"""(b?'(?:[^'\\]|\\.)*'|b?"(?:[^"\\]|\\.)*")|(?<![.\w])[^\W\d]\w*""")


@lazy_dataclass()
class Namespace:
    """Allocates the identifiers of one generated function, and holds its globals."""

    _labels: dict[str, str] = field(default_factory=dict, init=False)
    _globals: dict[str, Any] = field(default_factory=dict, init=False)
    _by_key: dict[Hashable, str] = field(default_factory=dict, init=False)

    def name(self, label: str) -> str:
        """A new identifier."""
        name = f"_{len(self._labels)}"
        self._labels[name] = label
        return name

    def name_for(self, key: Hashable, label: str) -> str:
        """The identifier of `key`, allocated on the first call."""
        name = self._by_key.get(key)
        if name is None:
            name = self._by_key[key] = self.name(label)
        return name

    def companion(self, name: str, role: str) -> str:
        """The identifier of a variable that belongs to the variable `name`, such as a flag."""
        return self.name_for((name, role), f"{self.label(name)}_{role}")

    def label(self, name: str) -> str:
        """The label of an identifier, for use in another label."""
        return self._labels.get(name, name)

    def bind(self, label: str, value: Any) -> str:
        """The identifier of a global that holds `value`."""
        name = self.name_for(("text", value) if type(value) is str else ("object", id(value)), label)
        self._globals[name] = value
        return name

    def constant(self, value: Any) -> str:
        """Source of a constant. Only None, booleans and finite numbers are written as literals."""
        if value is None or type(value) in (bool, int) or (type(value) is float and math.isfinite(value)):
            return repr(value)
        return self.bind("constant", value)

    def fill(self, template: str, arguments: Sequence[str], names: Iterable[tuple[str, Any]] = ()) -> str:
        """Source of a template, with `arguments` in place of ``{0}``, ``{1}`` and so on.

        The objects in `names` and the string literals of the template become globals first. Two templates can therefore
        use one name for different objects, and braces in a string have no meaning.
        """
        objects = dict(names)

        def bound(match: re.Match[str]) -> str:
            token = match[0]
            if match[1]:
                return self.constant(ast.literal_eval(token))
            return self.bind(token, objects[token]) if token in objects else token

        return _TEMPLATE_TOKEN.sub(bound, template).format(*arguments)

    def function(self, name: str, lines: Sequence[str], **fixed: Any) -> Callable[..., Any]:
        """Compile `lines`, which define the function `name`; `fixed` are further globals."""
        return self._define(define, name, lines, fixed)

    def common_function(self, name: str, lines: Sequence[str]) -> Callable[..., Any]:
        """Like `function`, for source that many statements have in common. Short source is compiled once."""
        return self._define(define_cached if sum(map(len, lines)) <= _SHORT_SOURCE else define, name, lines, {})

    def _define(
        self, make: Callable[..., Callable[..., Any]], name: str, lines: Sequence[str], fixed: dict[str, Any]
    ) -> Callable[..., Any]:
        try:
            return make(name, lines, with_overrides({**ALL_NAMES, **fixed, **self._globals}))
        except (MemoryError, SyntaxError) as error:
            if isinstance(error, SyntaxError) and "too many" not in str(error):
                raise
            raise too_complex() from None

    def listing(self, lines: Sequence[str]) -> str:
        """`lines` for display, with unique labels in place of identifiers and with strings written out."""
        source = "\n".join([*lines, ""])
        parts = _ALLOCATED.split(source)
        used = set(parts[1::2])
        taken = dict.fromkeys(_FIXED_WORD.findall(source), 1)
        shown = {}
        for name, label in self._labels.items():
            if name in used:
                value = self._globals.get(name)
                shown[name] = repr(value) if type(value) in (str, bytes) else _unique_word(label, taken)
        parts[1::2] = [shown[name] for name in parts[1::2]]
        return "".join(parts)


def _unique_word(label: str, taken: dict[str, int]) -> str:
    """A word like `label` that is not in `taken`, which maps each word to its last suffix."""
    word = base = label if label.isidentifier() else re.sub(r"\W|^(?=\d|$)", "_", label)
    while word in taken or keyword.iskeyword(word):
        taken[base] = taken.get(base, 1) + 1
        word = f"{base}_{taken[base]}"
    taken[word] = 1
    return word
