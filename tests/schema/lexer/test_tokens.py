"""The lexer reads a qualified name in one step, and must give the tokens that it gives for the parts."""

import pytest

from exdbsql.schema.lexer.tokens import scan


@pytest.mark.parametrize("second", ['"b"', '"b""c"', '"é"', f'"{"x" * 63}"', f'"{"x" * 64}"', '""', "b", "*", '"b'])
@pytest.mark.parametrize("rest", ["", ",", ', "c"."d"', '."c",', "::text"])
def test_a_qualified_name_has_the_tokens_of_its_parts(second, rest):
    joined, apart = (list(scan(f'"a"{gap}.{second}{rest}')) for gap in ("", " "))
    assert joined == [apart[0], *(one._replace(start=one.start - 1, end=one.end - 1) for one in apart[1:])]
