"""``to_number``: reads a number by a template (PostgreSQL's manual, section 9.8).

Each digit place of the template consumes one character of the text, whether or not that is a digit.
"""

from decimal import Decimal
from typing import Final

from exdbsql.engine.query.library.number_patterns import Pattern, number_pattern
from exdbsql.engine.query.library.numeric_functions import numeric_power
from exdbsql.engine.query.runtime.arithmetic import NUMERIC_CONTEXT
from exdbsql.schema.errors import NotSupportedError, beyond_range
from exdbsql.schema.threads.preemption import yielding
from exdbsql.schema.values.conversion import unreadable

_DIGITS: Final = frozenset("0123456789")
_SIGNS: Final = frozenset("+-")
_SIGNS_OF: Final = {"MI": frozenset("-"), "PL": frozenset("+"), "SG": _SIGNS}


def to_number(text: str, template: str) -> Decimal | None:
    """``to_number``."""
    if not template:
        return None
    pattern = number_pattern(template)
    if unreadable_words := pattern.flags & {"RN", "EEEE"}:
        raise NotSupportedError(f'"{min(unreadable_words)}" is not supported for input')
    reader = _Reader(text, pattern)
    reader.read()
    if not reader.has_digits:
        raise unreadable("numeric", text)
    if len(reader.whole.lstrip("0")) > pattern.before + pattern.shift:
        raise beyond_range("numeric field overflow")
    number = NUMERIC_CONTEXT.plus(Decimal(f"{reader.sign}{reader.whole or 0}.{reader.fraction or ''}"))
    if "V" in pattern.flags:
        return NUMERIC_CONTEXT.multiply(number, numeric_power(Decimal(10), Decimal(-pattern.shift)))
    return number


class _Reader:
    """The position in a text, and the parts of the number so far. `fraction` is None before the decimal point."""

    def __init__(self, text: str, pattern: Pattern) -> None:
        self.text, self.pattern = text, pattern
        self.at = 0
        self.sign = self.whole = ""
        self.fraction: str | None = None

    @property
    def has_digits(self) -> bool:
        return bool(self.whole or self.fraction)

    def peek(self, ahead: int = 0) -> str:
        return self.text[self.at + ahead : self.at + ahead + 1]

    def read(self) -> None:
        flags = self.pattern.flags
        for is_keyword, word in yielding(self.pattern.pieces):
            if not is_keyword:
                self.at += 1
            elif word in ("9", "0", ".", "D"):
                self.place(word)
                self.at += 1
            elif word in (",", "G"):
                self.at += self.peek() == "," and "FM" not in flags
            elif self.peek() in _SIGNS_OF.get(word, ()):
                self.sign = self.peek()
                self.at += 1
            elif word in ("L", *_SIGNS_OF):
                self.skip_decoration(1)
            elif word in ("TH", "th") and "." not in flags:
                self.skip_decoration(2)

    def skip_decoration(self, most: int) -> None:
        for _ in range(most):
            self.at += self.peek() not in "0123456789.,+-"

    def place(self, word: str) -> None:
        """Read the character for a digit or the decimal point, and a sign next to it."""
        flags = self.pattern.flags
        self.at += self.peek() == " "
        is_sign = self.peek() in _SIGNS or (self.peek() == "<" and "PR" in flags)
        if is_sign and word in "09" and not (self.sign or self.has_digits):
            self.sign = "+" if self.peek() == "+" else "-"
            self.at += 1
        if self.peek() in _DIGITS and self.fraction is not None and len(self.fraction) == self.pattern.after:
            return
        was_read = self.digit_or_point()
        if self.sign or not self.has_digits:
            return
        if "S" in flags and was_read and self.peek(1) in _SIGNS:
            self.at += 1
            self.sign = self.peek()
        elif flags & _SIGNS_OF.keys() and self.peek() in _SIGNS:
            self.sign = self.peek()

    def digit_or_point(self) -> bool:
        character = self.peek()
        if character == "." and "." in self.pattern.flags and self.fraction is None:
            self.fraction = ""
        elif character not in _DIGITS:
            return False
        elif self.fraction is None:
            self.whole += character
        else:
            self.fraction += character
        return True
