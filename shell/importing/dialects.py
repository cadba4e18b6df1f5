"""Recognizes a SQL script and its dialect."""

import re
from typing import Final

SCRIPT: Final = re.compile(
    r"(?>\s|(?:--|#)[^\n]*|/\*(?!M?!).*?\*/)*+(?:/\*M?!|\\\w|PRAGMA \w+ ?=|(?:BEGIN|START)(?: TRANSACTION)?;|SET \S+ ?="
    r"|SET NAMES |SET \w+ TO |USE \S+;|INSERT INTO "
    r"|(?:CREATE|DROP) (?:TABLE|DATABASE|SCHEMA|EXTENSION|TYPE|DOMAIN|SEQUENCE|ROLE|USER|(?:OR REPLACE )?(?:VIEW|FUNCTION)) )",
    re.IGNORECASE | re.DOTALL,
)
_TRANSACTION: Final = r"\A\s*BEGIN TRANSACTION;"
_HEADERS: Final = {
    "sqlite": r"\A(?:/\*.*\*/\s*)?PRAGMA ",
    "postgresql": r"\A--\s+-- (?:PostgreSQL database|Selected TOC Entries)",
    "mysql": r"^-- (?:MySQL|MariaDB|phpMyAdmin)|^/\*M?!\d",
}
# Comments, strings and rows can contain any sign. A quoted name leaves its first character.
_DATA: Final = re.compile(
    r"""(?is)--[^\n]*|^\#[^\n]*|/\*.*?(?:\*/|\Z)|(')(?>[^'\\]|\\[^']|\\'(?!\s*[,);]))*+\\?(?:'|\Z)|(")[^"]*+"|(`)[^`]*+`"""
    r"|(\bstdin\b)[^\n]*\n.*?(?:^\\\.|\Z)",
    re.MULTILINE,
)
# The first signs are errors in the other dialects. The later ones are ever less typical.
_SIGNS: Final = (
    {
        "sqlite": r"\bAUTOINCREMENT\b|\bWITHOUT ROWID\b|^PRAGMA |\bINSERT OR \w+ INTO\b|\bCOLLATE NOCASE\b|TABLE \[",
        "mysql": r"\bAUTO_INCREMENT\b|\) ?ENGINE ?=|^USE [\w`]|^(?:CREATE|DROP) DATABASE (?:IF NOT|.*`)|^DELIMITER \S"
        r"|\bENUM ?\('(?<!AS ENUM \(')(?<!AS ENUM\(')|^SET (?:@|FOREIGN_KEY_CHECKS|SQL_MODE|NAMES \w)|^LOCK TABLES\b|\bINSERT IGNORE\b"
        r"|\bON UPDATE CURRENT_TIMESTAMP\b|\bCHARSET\b ?=|\b(?:SYSDATE|CURDATE|STR_TO_DATE) ?\(|\bUNIQUE KEY\b",
        "postgresql": r"^SET (?:client_encoding|standard_conforming_strings|search_path)|\bFROM stdin\b|^\\[a-z]|::\w|\b(?:AS|DO)\s\$"
        r"|^CREATE (?:EXTENSION|TYPE|DOMAIN)\b|\bOWNER TO\b|\bAS IDENTITY\b|^COMMENT ON\b|\bTABLE ONLY\b|\bnextval ?\('",
    },
    {"sqlite": _TRANSACTION},
    {
        "sqlite": r"\b(?:datetime|strftime) ?\('",
        "mysql": r"\w (?:(?:TINY|MEDIUM|LONG)(?:INT|TEXT|BLOB)\b|(?:BIG|SMALL)?INT ?\(\d)|\bUNSIGNED\b(?! BIG)|\bCOMMENT ?=? ?'",
        "postgresql": r"[\w\"] +(?:(?:BIG|SMALL)?SERIAL|BYTEA|JSONB|TIMESTAMPTZ|UUID|CHARACTER VARYING)\b|\bTIME ZONE\b|\w\[\]",
    },
    {
        "mysql": r"`|\bDATETIME\b.*\bNOW ?\(",
        "postgresql": r"\bpublic\.|^CREATE (?:SCHEMA|SEQUENCE)\b|\bVARCHAR\b(?! ?\()",
    },
)


def dialect_of(text: str) -> str | None:
    """The dialect whose header the script has, or else the one with the most signs of the strongest kind."""
    for dialect, header in _HEADERS.items():
        if re.search(header, text, re.MULTILINE):
            return dialect
    code = re.sub(r"(?m)^ | $", "", re.sub(r"[^\S\n]+", " ", _DATA.sub(r"\1\2\3\4", text)))
    refusing = "mysql" if re.match(_TRANSACTION, code, re.IGNORECASE) else ""
    for signs in _SIGNS:
        counts = {name: len(re.findall(f"(?im){sign}", code)) for name, sign in signs.items() if name != refusing}
        if most := max(counts.values(), default=0):
            found = [name for name, count in counts.items() if count == most]
            return None if found[1:] else found[0]
    return None
