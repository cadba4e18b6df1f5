"""Runs several statements on an embedded connection."""

from exdbsql.schema.lexer.statements import split_statements


def run_script(con, text):
    for statement in split_statements(text):
        con.execute(statement.text)
