"""Checks that the regular expressions of the source avoid two faults of CPython's possessive quantifiers.

Before 3.11.5, ``(?:ab?c)*+`` keeps the position at which its last repetition failed. An atomic group restores the
position, so ``(?>ab?c)*+`` is correct. Unlike ``(?>(?:ab?c)*)``, it needs no memory for each repetition. In every 3.11,
a capturing group below a possessive quantifier can raise SystemError.
"""

import os
import re
from importlib import import_module
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
CHARACTER = re.compile(r"\\.|\[\^?(?:\\.|[^\]\\]){1,2000}\]")
POSSESSIVE = re.compile(r"[*+?}]\+")
PARENTHESIS = re.compile(r"\(|\)((?:[*+?]|\{+[0-9,]+\}+)\+)?")
CAPTURE = re.compile(r"\((?!\?)|\(\?P<")


def faulty_groups(text):
    text, starts = CHARACTER.sub("x", text), []
    for found in PARENTHESIS.finditer(text):
        if found[0] == "(":
            starts.append(found.start())
        elif starts:
            group = text[starts.pop() : found.end()]
            if found[1] and (not group.startswith("(?>") or CAPTURE.search(group)):
                yield group


@pytest.mark.parametrize("pattern", [r"(?:ab?c)*+", r"(a)?+", r"(?:[)]a){2,}+", r"(?>(a)|b)++"])
def test_a_faulty_group_is_found(pattern):
    assert list(faulty_groups(pattern))


def test_an_atomic_group_restores_the_position():
    assert re.match(r"(?>ab?c)*+", "aca")[0] == "ac"


def test_the_source_has_no_faulty_group():
    """The text of a module has the patterns that functions build. Its constants have those that are put together."""
    faults = []
    for layer in ("exdbsql", "engine", "cluster", "schema", "shell"):
        for path in (ROOT / layer).rglob("*.py"):
            if POSSESSIVE.search(source := path.read_text("utf-8")):
                name = ".".join(path.relative_to(ROOT).with_suffix("").parts).removeprefix("exdbsql.")
                constants = vars(import_module(f"exdbsql.{name}")).values()
                texts = [
                    re.sub(r"\[$", "", source, flags=re.MULTILINE),
                    *(os.fsdecode(one.pattern) for one in constants if isinstance(one, re.Pattern)),
                ]
                faults += [(name, group) for text in texts for group in faulty_groups(text)]
    assert faults == []
