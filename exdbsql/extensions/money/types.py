"""The values of money, and their text and binary formats."""

import re
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from struct import Struct
from typing import Any, Final

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.values.conversion import Conversions, mismatch, out_of_range, unreadable
from exdbsql.schema.values.typed_value import TypedValue

NAME: Final = "money"

_INT64: Final = Struct("!q")
_TEXT: Final = re.compile(
    r"\s*+\$?+\s*+([-(+]?+)\s*+\$?+\s*+([\d,]*+)(?>\.(,*+\d?+,*+\d?+),*+(\d*+))?([\s)$+-]*+)", re.ASCII
)


@dataclass(frozen=True, slots=True, order=True)
class Money(TypedValue):
    """An amount. `money` makes one."""

    cents: int

    type_name = NAME

    def sort_key(self) -> int:
        return self.cents

    def __str__(self) -> str:
        return "{}${:,}.{:02}".format("-" * (self.cents < 0), *divmod(abs(self.cents), 100))


def money(cents: int) -> Money:
    """Raises 22003 beyond 64 bits."""
    if not -(2**63) <= cents < 2**63:
        raise out_of_range(NAME)
    return Money(cents)


def of_number(amount: int | Decimal) -> Money:
    """Half a cent is rounded away from zero."""
    if isinstance(amount, Decimal) and not amount.is_finite():
        raise NotSupportedError(f"cannot convert {amount} to money")
    if isinstance(amount, Decimal) and amount and abs(amount.adjusted()) > 20:  # The exact ratio can be huge.
        amount = 2**63 * (amount.adjusted() > 0)
    cents = Fraction(amount) * 100
    return money(int(cents + Fraction(1 if cents > 0 else -1, 2)))


def _parse(text: str) -> Money:
    if (found := _TEXT.fullmatch(text)) is None:
        raise unreadable(NAME, text)
    sign, whole, fraction, further, suffix = (one.replace(",", "") for one in found.groups(""))
    cents = int(whole.lstrip("0")[:20] + fraction.ljust(2, "0")) + (further >= "5")
    return money(-cents if sign in ("-", "(") or "-" in suffix else cents)


def _coerce(value: Any) -> Money | None:
    if value is None or isinstance(value, Money):
        return value
    if isinstance(value, bool) or not isinstance(value, str | int | Decimal):
        raise mismatch(NAME, value)
    return _parse(value) if isinstance(value, str) else of_number(value)


TYPES: Final = (
    TypeDefinition(
        NAME, NAME, 790, 791, 8, "Ndp", 72, lambda _: Conversions(None, None, _coerce, _coerce, str), (NAME,),
        binary=BinaryForm(lambda value: _INT64.pack(value.cents), lambda data: Money(*_INT64.unpack(data))),
        io_prefix="cash_",
    ),
)  # fmt: skip
