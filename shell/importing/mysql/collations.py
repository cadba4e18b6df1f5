"""Translates MySQL's collations into those of ICU."""

import re
from typing import Final, NamedTuple

from exdbsql.shell.importing.steps import Definition
from exdbsql.shell.importing.translation.names import literal, quote

# The languages in the names of collations. Those of MySQL 8 have a code instead, as in utf8mb4_sv_0900_ai_ci.
_LANGUAGES: Final = {
    "swedish": "sv",
    "danish": "da",
    "german1": "de",
    "german2": "de",
    "spanish": "es",
    "spanish2": "es",
    "polish": "pl",
    "czech": "cs",
    "slovak": "sk",
    "slovenian": "sl",
    "croatian": "hr",
    "hungarian": "hu",
    "romanian": "ro",
    "turkish": "tr",
    "estonian": "et",
    "latvian": "lv",
    "lithuanian": "lt",
    "icelandic": "is",
    "ukrainian": "uk",
    "bulgarian": "bg",
    "persian": "fa",
    "vietnamese": "vi",
    "esperanto": "eo",
    "thai": "th",
    "sinhala": "si",
    "japanese": "ja",
    "korean": "ko",
    "chinese": "zh",
}
_UNICODE: Final = ("utf8", "utf8mb3", "utf8mb4", "ucs2", "utf16", "utf16le", "utf32", "ascii")
_NEUTRAL: Final = ("general", "unicode", "520", "0900", "uca1400", "mysql500", "nopad", "ai", "as", "ci", "cs")
_VARIANTS: Final = {"german2": "phonebk", "pb": "phonebk", "spanish2": "trad", "trad": "trad"}
_STRENGTHS: Final = {"ai_ci": "ks-level1", "as_ci": "ks-level2", "ai_cs": "kc-true-ks-level1", "as_cs": "ks-level3"}


class Collation(NamedTuple):
    """A nondeterministic collation of the target. MySQL's collations with the same rules share one."""

    language: str
    variant: str
    sensitivity: str  # to accents and case, such as "ai_ci"
    pads: bool

    @property
    def sql(self) -> str:
        """The name, such as mysql_sv_ai_ci_pad."""
        parts = "mysql", self.language.replace("und", ""), self.variant, self.sensitivity, "pad" * self.pads
        return quote("_".join(filter(None, parts)).replace("-", "_").lower())

    @property
    def definition(self) -> Definition:
        """The statement that creates it, unless an earlier import has."""
        keywords = f"co-{self.variant}-" * bool(self.variant) + _STRENGTHS[self.sensitivity]
        locale = literal(f"{self.language}-u-{keywords}-x-like{'-pad' * self.pads}")
        sql = f"CREATE COLLATION IF NOT EXISTS {self.sql} (provider = icu, locale = {locale}, deterministic = false)"
        return Definition(f"collation {self.sql}, which --collation C leaves out", sql, required=True)


def full_name(collation: str) -> str:
    """Returns the collation that a character set stands for. Without either, it is the default of MySQL 8."""
    if "_" in collation or collation == "binary":
        return collation
    return {"": "utf8mb4_0900_ai_ci", "latin1": "latin1_swedish_ci"}.get(collation, f"{collation}_general_ci")


def is_binary(collation: str) -> bool:
    """Whether the collation compares code points."""
    return collation.endswith(("_bin", "binary"))


def pads(collation: str) -> bool:
    """Whether the collation ignores trailing spaces."""
    return not re.search("_0900_|_nopad_|^binary", collation)


def language_of(collation: str) -> str:
    """Returns the ICU locale that is closest to a collation."""
    if is_binary(collation):
        return "C"
    part = next((each for each in collation.split("_")[1:] if each not in _NEUTRAL), "")
    return part if len(part) == 2 and "_0900_" in collation else _LANGUAGES.get(part, "und")


def translated(collation: str, language: str | None = None) -> Collation | None:
    """Returns None if the collation is binary or its rules are unknown. `language` replaces its own."""
    charset, *parts = collation.split("_")
    own, special = language_of(collation), [each for each in parts if each not in _NEUTRAL and each not in _VARIANTS]
    is_known = charset in (*_UNICODE, "latin1") and len(special) <= (own != "und")
    if not is_known or not collation.endswith(("_ci", "_cs")):
        return None
    # A name without "ai" or "as" treats accents like case, except that latin1's general collation distinguishes them.
    has_accents = "as" in parts or ("ai" not in parts and (parts[-1] == "cs" or collation.startswith("latin1_general")))
    variant = "" if language else next((_VARIANTS[each] for each in parts if each in _VARIANTS), "")
    return Collation(language or own, variant, f"{'as' if has_accents else 'ai'}_{parts[-1]}", pads(collation))
