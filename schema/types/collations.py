"""The names of collations. Every node accepts the same names, whether or not it has the ICU library.

The *rule* of a collation is the text from which a node opens its ICU collator. It is None for code point order. The rule
of a built-in collation is its name. Any other has a locale, and a suffix that says whether it is deterministic.
"""

import re
from collections.abc import Sequence
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name

C_COLLATIONS: Final = ("C", "POSIX", "ucs_basic")
"""They know only the letters and classes of ASCII."""
CODE_POINT_COLLATIONS: Final = (*C_COLLATIONS, "default")
DEFAULT_CTYPE: Final = "C.UTF-8"
ICU_SUFFIX: Final = "-x-icu"
COLLATION_HINT: Final = 'Use "C", an ICU collation such as "en-US-x-icu", or CREATE COLLATION.'

_NONDETERMINISTIC: Final = " nondeterministic"
_LIBC_LOCALE: Final = r"(C|POSIX|[a-z]{2,3}_[A-Z]{2})(\.(?i:utf-?8))?(@[a-z]+)?"
_ICU_NAME: Final = re.compile(r"[a-z]{2,3}(-[A-Z][a-z]{3})?(-[A-Z]{2}|-[0-9]{3})?-x-icu")


def is_icu(name: str | None) -> bool:
    """Whether the name has the form ``language[-Script][-REGION]-x-icu``."""
    return name is not None and _ICU_NAME.fullmatch(name) is not None


def is_collation(name: str) -> bool:
    """Whether a built-in collation has the name."""
    return name in CODE_POINT_COLLATIONS or is_icu(name)


def built_in_collation(parts: Sequence[str]) -> str | None:
    """The built-in collation that ``[pg_catalog.]name`` means, if any."""
    *schema, name = parts
    return name if schema in ([], ["pg_catalog"]) and is_collation(name) else None


def is_libc_locale(name: str) -> bool:
    """Whether a name has the form of a locale of the C library, such as ``en_US.utf8``."""
    return re.fullmatch(_LIBC_LOCALE, name) is not None


def icu_rule(locale: str, *, is_deterministic: bool) -> str:
    """The rule of a user-defined collation."""
    return locale + (" deterministic" if is_deterministic else _NONDETERMINISTIC)


def is_nondeterministic(rule: str | None) -> bool:
    """Whether different texts may be equal under a rule."""
    return rule is not None and rule.endswith(_NONDETERMINISTIC)


def extensions_of(rule: str | None) -> list[str]:
    """The private-use subtags of a nondeterministic rule, which give it the behaviour of MySQL's collations.

    With ``pad``, trailing spaces do not count. With ``like``, LIKE compares one character at a time.
    """
    if rule is None or not rule.endswith(_NONDETERMINISTIC):
        return []
    return [
        tag for tag in rule.removesuffix(_NONDETERMINISTIC).partition("-x-")[2].split("-") if tag in ("like", "pad")
    ]


def missing_collation(name: str) -> Error:
    """The error for a name that no collation has."""
    if is_libc_locale(name):
        return NotSupportedError(f'the collation "{name}" is not supported', hint=COLLATION_HINT)
    message = f'collation "{name}" for encoding "UTF8" does not exist'
    return ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)


def collate_sql(name: str | None) -> str:
    """The COLLATE clause after a space, if there is a collation."""
    return f" COLLATE {quote_name(name)}" if name else ""
