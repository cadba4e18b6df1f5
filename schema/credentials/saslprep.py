"""Turns a password into the bytes that SCRAM hashes.

PostgreSQL's SASLprep differs from RFC 4013 as scramp implements it:

1. U+200B becomes a space instead of nothing.
2. Prohibited characters and the direction of the text are checked before the normalization instead of after it.
3. The normalization has the corrections of Unicode versions after 3.2.

libpq uses PostgreSQL's form. Native clients and existing verifiers may use the RFC's form. Both forms are the
unchanged password if SASLprep rejects or empties it.
"""

import stringprep
import unicodedata
from contextlib import suppress
from typing import Final

_PROHIBITED: Final = (
    *(stringprep.in_table_a1, stringprep.in_table_c21_c22, stringprep.in_table_c3, stringprep.in_table_c4),
    *(stringprep.in_table_c5, stringprep.in_table_c6, stringprep.in_table_c7, stringprep.in_table_c8),
    stringprep.in_table_c9,
)


def password_forms(password: str) -> list[bytes]:
    """The RFC's form of a password, followed by PostgreSQL's form if that differs."""
    forms = [password] if password.isascii() else dict.fromkeys((_rfc_form(password), _postgresql_form(password)))
    return [form.encode(errors="surrogatepass") for form in forms]


def _rfc_form(password: str) -> str:
    from scramp.utils import ScramException, saslprep  # Most programs never need scramp.

    with suppress(ScramException):
        return saslprep(password) or password
    return password


def _postgresql_form(password: str) -> str:
    text = "".join(" " if stringprep.in_table_c12(c) else "" if stringprep.in_table_b1(c) else c for c in password)
    if not text or any(is_in(c) for c in text for is_in in _PROHIBITED):
        return password
    right_to_left = list(map(stringprep.in_table_d1, text))
    if any(right_to_left) and (any(map(stringprep.in_table_d2, text)) or not (right_to_left[0] and right_to_left[-1])):
        return password
    return unicodedata.normalize("NFKC", text)
