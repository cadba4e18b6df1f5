"""Syntax highlighting."""

from prompt_toolkit.document import Document

from exdbsql.shell.editor.lexer import ShellLexer


def coloured(text):
    document = Document(text)
    lines = list(map(ShellLexer().lex_document(document), range(document.line_count)))
    assert ["".join(piece for _, piece in line) for line in lines] == document.lines
    return [(style.removeprefix("class:"), piece.strip()) for line in lines for style, piece in line if piece.strip()]


def test_sql_is_coloured_by_token():
    assert coloured("scatter $a$ x\nto $a$ /* /* */ to */ t 1 'to") == [
        ("sql.keyword", "scatter"),
        ("sql.string", "$a$ x"),
        ("sql.string", "to $a$"),
        ("sql.comment", "/* /* */ to */"),
        ("sql.name", "t"),
        ("sql.number", "1"),
        ("sql.string", "'to"),
    ]


def test_a_command_has_one_colour():
    assert coloured("\\echo select") == [("command", "\\echo select")]


def test_the_body_of_a_routine_is_coloured_as_code():
    assert [style for style, _ in coloured("do $a$ loop 'x' $a$; do $$ 1")] == [
        *("sql.keyword", "sql.string", "sql.keyword", "sql.string", "sql.string", "sql.other"),
        *("sql.keyword", "sql.string", "sql.number"),
    ]
