"""A name that does not exist is an error wherever it stands, so no part of a statement is skipped."""

from pathlib import Path

import pytest

import exdbsql
from exdbsql.schema.lexer.identifiers import RESERVED_WORDS
from exdbsql.schema.lexer.tokens import TokenKind, scan
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.parse import parse_statement
from exdbsql.schema.syntax.tree import walk
from tests.engine.query import golden

SCRIPTS = sorted(Path(__file__).with_name("golden").glob("*.txt"))
SHORT = {"update", "delete", "merge", "on_conflict", "joins", "grouping_sets", "recursive", "windows"}
MISSING = "no_such_name"
DEFINING = (nodes.Alias, nodes.ColumnDefinition, nodes.CommonTable, nodes.NamedWindow, nodes.Target)


def mutations(sql):
    """The statement with one name or constant replaced, for each of them. The field of EXTRACT is neither."""
    for token in scan(sql):
        if sql[: token.start].lower().endswith("extract("):
            continue
        if token.kind not in (TokenKind.SYMBOL, TokenKind.PARAMETER) and not token.is_word(*RESERVED_WORDS):
            yield f"{sql[: token.start]} {MISSING} {sql[token.end :]}"


def defines_the_name(sql):
    """Whether the replaced token is a label or an alias, which may be any name."""
    for node in walk(parse_statement(sql).tree):
        if isinstance(node, DEFINING) and MISSING in (getattr(node, "name", None), getattr(node, "label", None)):
            return True
        if isinstance(node, nodes.CommonTable) and MISSING in node.columns:
            return True
        if isinstance(node, nodes.Join) and node.using_alias == MISSING:
            return True
    return False


def is_accepted(session, sql):
    try:
        session.run(sql)
    except exdbsql.Error as error:
        assert error.sqlstate != "XX000", sql
        return False
    return True


def check(script):
    session, tried, accepted = golden.Session(), 0, []
    for _, lines in golden._blocks(script.read_text()):
        sql, _, values = "\n".join(line[2:] for line in lines).partition(" ; ")
        if sql.upper().startswith(("SELECT", "WITH", "VALUES", "(", "INSERT", "UPDATE", "DELETE", "MERGE")):
            for mutated in mutations(sql) if not values and is_accepted(session, f"EXPLAIN {sql}") else ():
                tried += 1
                if is_accepted(session, f"EXPLAIN {mutated}") and not defines_the_name(mutated):
                    accepted.append(mutated)
        if lines:
            golden._output(session, lines)
    assert accepted == []
    return tried


@pytest.mark.sampled
@pytest.mark.parametrize("script", [s for s in SCRIPTS if s.stem in SHORT], ids=lambda path: path.stem)
def test_some_scripts(script):
    assert check(script) >= 30


@pytest.mark.slow
@pytest.mark.parametrize("script", [s for s in SCRIPTS if s.stem not in SHORT], ids=lambda path: path.stem)
def test_other_scripts(script):
    check(script)
