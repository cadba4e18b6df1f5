"""Long texts are split and substituted like short ones."""

import re
from random import Random

import pytest

from exdbsql.schema.memory.long_texts import split_lazily, substituted
from exdbsql.schema.memory.size_limits import SMALL

TEXT = "".join(Random(1).choices("aж,,\\ \r\n\x1c\xa0", k=2 * SMALL))


@pytest.mark.parametrize("separator", [",", "\\", None])
@pytest.mark.parametrize("text", [TEXT, "," * 9000, "a" * 9000, "a" * 4096 + ",", ""], ids=len)
def test_split_lazily(text, separator):
    assert list(split_lazily(text, separator)) == text.split(separator)


@pytest.mark.parametrize(
    ("pattern", "new", "text"),
    [(r"\\(.)", r"\1", TEXT), (r"(a)|,(,)?", r"\1\2", TEXT), (rb",(.)", lambda one: one[1], TEXT.encode())],
    ids=["template", "unmatched group", "bytes"],
)
def test_substituted(pattern, new, text):
    assert substituted(re.compile(pattern), new, text) == re.sub(pattern, new, text)
