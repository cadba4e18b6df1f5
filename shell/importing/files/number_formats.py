"""Finds the cells of a workbook whose number format shows something other than the number.

The library that reads the values has no formats. Rounding, separators, percent and currency signs do not count.
"""

import re
import struct
import zipfile
from collections.abc import Iterator
from functools import lru_cache
from operator import eq, ge, gt, le, lt, ne
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple
from xml.etree.ElementTree import Element, fromstring, iterparse

_PART: Final = re.compile(r'"[^"]*"?|\[[^\]]*\]?|[\\_*].|(?i:general)|.', re.DOTALL)
_CONDITION: Final = re.compile(r"\[([<>=]{1,2})(-?\d+(?:\.\d+)?)\]")
_OPERATORS: Final = {"<": lt, "<=": le, ">": gt, ">=": ge, "=": eq, "<>": ne}
_DIGITS: Final = ("0", "#", "?")
_SAMPLES: Final = (0, 1, 123456789)


class Shown(NamedTuple):
    """A number whose format changes its meaning. `text` is what a code such as a postcode shows, or else None."""

    number: float
    format: str
    text: str | None


def shown(number: float, code: str) -> Shown | None:
    """Returns None if the format shows the number."""
    parts = _section(number, code)
    places = [at for at, part in enumerate(parts) if part in _DIGITS or part.lower() == "general"]
    if {"@", *"dmyhsDMYHS"}.intersection(parts):
        return None
    has_words = any(character.isalnum() for part in parts if part[0] in '"\\' for character in part)
    if not places:
        return Shown(number, code, None) if number or has_words else None
    mask = "".join(parts[places[0] : places[-1] + 1])
    has_marks = bool(re.search(r"[^0#?,]", mask)) and not re.search(r"(?<!\\)[./Ee]", re.sub('"[^"]*"', "", mask))
    is_padded = re.split(r"(?<!\\)[./Ee]", mask)[0].count("0") > len(str(int(abs(number)))) and "%" not in parts
    is_code = not {".", ",", "%", "/", "E", "e"}.intersection(parts) and mask.lower() != "general"
    if is_code and isinstance(number, int) and number >= 0 and (is_padded or has_marks or mask.count("0") > 1):
        return None if (text := _filled(parts, places, number)) == str(number) else Shown(number, code, text)
    is_scaled = parts[places[-1] + 1 :][:1] == (",",)
    return Shown(number, code, None) if is_padded or has_words or is_scaled else None


def _filled(parts: tuple[str, ...], places: list[int], number: int) -> str:
    """Puts the digits into their places from the right. The first place takes all that remain."""
    digits, texts = str(number or ""), [part.strip('"') if part[0] == '"' else part[-1] for part in parts]
    for at in reversed(places):
        digits, taken = ("", digits) if at == places[0] else (digits[:-1], digits[-1:])
        texts[at] = taken or "0" * (parts[at] == "0")
    return "".join(texts).strip()


def _section(number: float, code: str) -> tuple[str, ...]:
    """A format has up to three sections for numbers. Conditions choose among them, or else the sign."""
    sections = _sections(code)
    for at, (condition, parts) in enumerate(sections):
        default = (">=" if len(sections) == 2 else ">", "0") if at == 0 else ("<", "0")
        operator, limit = condition or default
        if at == len(sections) - 1 or _OPERATORS.get(operator, eq)(number, float(limit)):
            return parts
    return ()


@lru_cache
def _sections(code: str) -> list[tuple[tuple[str, ...], tuple[str, ...]]]:
    """The condition and the visible parts of each section."""
    sections: list[tuple[tuple[str, ...], tuple[str, ...]]] = [((), ())]
    for part in _PART.findall(code):
        if part == ";":
            sections.append(((), ()))
        elif condition := _CONDITION.fullmatch(part):
            sections[-1] = condition.groups(), sections[-1][1]
        elif part[0] not in "[_*":
            sections[-1] = sections[-1][0], (*sections[-1][1], part)
    return sections[:3]


def _misleads(code: str) -> bool:
    return any(shown(number, code) for number in _SAMPLES)


def cell_formats(path: Path, sheet: str) -> Iterator[tuple[int, int, str]]:
    """Yields the row, the column and the format of the cells that `shown` must check, if the file is an .xlsx file."""
    if not zipfile.is_zipfile(path):
        return
    with zipfile.ZipFile(path) as archive:
        if not {"xl/styles.xml", "xl/workbook.xml"} <= set(archive.namelist()):
            return
        styles = fromstring(archive.read("xl/styles.xml"))
        codes = {each.get("numFmtId"): each.get("formatCode", "") for each in styles.iterfind("{*}numFmts/*")}
        used = (codes.get(each.get("numFmtId"), "0") for each in styles.iterfind("{*}cellXfs/*"))
        if not (formats := {str(at): code for at, code in enumerate(used) if _misleads(code)}):
            return
        with archive.open(_sheet_part(archive, sheet)) as part:
            row = -1
            for _, element in iterparse(part):
                if element.tag.rpartition("}")[2] == "row":
                    row = int(element.get("r", row + 2)) - 1
                    yield from ((row, at, formats[style]) for at, style in _styles(element) if style in formats)
                    element.clear()


def _sheet_part(archive: zipfile.ZipFile, name: str) -> str:
    sheets = fromstring(archive.read("xl/workbook.xml")).iterfind("{*}sheets/*")
    (key,) = (value for one in sheets if one.get("name") == name for key, value in one.items() if key.endswith("}id"))
    targets = {
        each.get("Id"): each.get("Target", "") for each in fromstring(archive.read("xl/_rels/workbook.xml.rels"))
    }
    return str(PurePosixPath("xl", targets[key].removeprefix("xl/"))).lstrip("/")


def _styles(row: Element) -> Iterator[tuple[int, str]]:
    column = 0
    for cell in row:
        letters = cell.get("r", "").rstrip("0123456789").upper()[::-1]
        column = sum((ord(letter) - 64) * 26**at for at, letter in enumerate(letters)) or column + 1
        yield column - 1, cell.get("s", "0")


def unread_formats(path: Path) -> list[str]:
    """The formats for codes that an .xls, .xlsb or .ods file defines. Their cells are not known."""
    codes: list[str] = []
    if zipfile.is_zipfile(path):
        with zipfile.ZipFile(path) as archive:
            for name in {"content.xml", "styles.xml"}.intersection(archive.namelist()):
                digits = re.findall(rb'<number:number [^>]*min-integer-digits="(\d\d?)"', archive.read(name))
                codes += ["0" * int(count) for count in digits if int(count)]
            if "xl/styles.bin" in archive.namelist():  # records of the type BrtFmt
                data = archive.read("xl/styles.bin")
                for found in re.finditer(rb"(?s)\x2c(?=(.)..(.)\0\0\0)", data):
                    if found[1][0] == 6 + 2 * found[2][0]:
                        codes.append(data[found.end() + 7 :][: 2 * found[2][0]].decode("utf-16-le", "replace"))
    else:  # records of the type FORMAT
        for found in re.finditer(rb"(?s)\x1e\x04(..)..(..)([\0\1])", data := path.read_bytes()):
            size, length, is_wide = struct.unpack("<HHB", b"".join(found.groups()))
            if size == 5 + (length << is_wide):
                text = data[found.end() : found.end() + size - 5]
                codes.append(text.decode("utf-16-le" if is_wide else "latin-1", "replace"))
    return sorted({code for code in codes if any((one := shown(n, code)) and one.text for n in _SAMPLES)})
