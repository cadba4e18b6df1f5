"""The names of collations. Every node accepts the same names, whether or not it has the ICU library."""

import re
from typing import Final

CODE_POINT_COLLATIONS: Final = ("C", "POSIX", "ucs_basic", "default")
ICU_SUFFIX: Final = "-x-icu"
COLLATION_HINT: Final = 'Use "C" or an ICU collation, such as "en-US-x-icu".'

_ICU_NAME: Final = re.compile(r"[a-z]{2,3}(-[A-Z][a-z]{3})?(-[A-Z]{2}|-[0-9]{3})?-x-icu")


def is_icu(name: str | None) -> bool:
    """Whether the name has the form ``language[-Script][-REGION]-x-icu``."""
    return name is not None and _ICU_NAME.fullmatch(name) is not None


def is_collation(name: str) -> bool:
    """Whether COLLATE accepts the name."""
    return name in CODE_POINT_COLLATIONS or is_icu(name)
