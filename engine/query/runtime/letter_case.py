"""Upper and lower case, one character for one, as PostgreSQL maps them in a UTF-8 locale of the C library.

Python's methods differ: they expand some characters (``ß`` to ``SS``) and have a rule for a final sigma.
"""


def lower_case(text: str) -> str:
    """``lower``."""
    return (text if text.isascii() else text.replace("İ", "i").replace("Σ", "\N{GREEK SMALL LETTER SIGMA}")).lower()


def upper_case(text: str) -> str:
    """``upper``."""
    upper = text.upper()
    if len(upper) == len(text):
        return upper
    return text.translate({ord(c): next(u for u in (c.upper(), c.title(), c) if len(u) == 1) for c in set(text)})
