"""Replaces CREATE TABLE with LIKE by plain DDL.

The session does the replacement, so a log never contains the clause, and the source may be a temporary table or a view.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace

from exdbsql.schema.changes.alter_identity import identity_sequence
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name, sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import CommentKey, Table
from exdbsql.schema.model.printing.printer import (
    check_sql,
    column_sql,
    comment_sql,
    exclusion_sql,
    index_columns_sql,
    unique_key_sql,
)
from exdbsql.schema.model.statements.ddl_statements import CreateTableLike, LikeClause


def plain_statements(
    statement: CreateTableLike, sources: Mapping[str, Table], before: Dictionary, current: Callable[[], Dictionary]
) -> Iterator[str]:
    """Yield the statements that create the table. The caller runs each one before it takes the next.

    Args:
        statement: with stored names.
        sources: the relation that each clause names.
        before: the dictionary of the sources.
        current: returns the dictionary of the new table, after the statements so far.
    """
    elements = list(statement.elements)
    for clause in reversed(statement.clauses):
        elements[clause.position : clause.position] = _elements(clause, sources[clause.source], before)
    yield f"{statement.head}({', '.join(elements)}){statement.tail}"
    name = statement.table.name
    for clause in statement.clauses:
        source = sources[clause.source]
        copies = _copied_parts(clause, source, current().table(name))
        for index in before.indexes_of(source.name) if "indexes" in clause.included else ():
            known = current().indexes
            unique = "UNIQUE " if index.unique else ""
            if index.exclusion:
                yield f"ALTER TABLE {quote_name(name)} ADD {exclusion_sql(index)}"
            else:
                yield f"CREATE {unique}INDEX ON {quote_name(name)} {index_columns_sql(index)}"
            (added,) = current().indexes.keys() - known.keys()
            copies[CommentKey("INDEX", index.name)] = CommentKey("INDEX", added)
        if "comments" in clause.included:
            yield from (comment_sql(copies[key], before.comments[key]) for key in copies if key in before.comments)


def _elements(clause: LikeClause, source: Table, dictionary: Dictionary) -> Iterator[str]:
    """The columns and constraints that a clause stands for. Foreign keys are never copied."""
    included, keyless = clause.included, replace(source, primary_key=None, uniques=())
    for column in source.columns:
        copy = replace(
            column,
            default=column.default if "defaults" in included else None,
            generated=column.generated if "generated" in included else None,
            identity=column.identity if "identity" in included else None,
        )
        sequence = copy.identity and replace(identity_sequence(dictionary, source, column.name), name="")
        yield column_sql(copy, keyless, sequence)
    for key in source.unique_keys if "indexes" in included else ():
        yield unique_key_sql(key, primary=key == source.declared_primary_key)
    for check in source.checks if "constraints" in included else ():
        yield f"CONSTRAINT {quote_name(bare_name(check.name))} {check_sql(check)}"


def _copied_parts(clause: LikeClause, source: Table, table: Table) -> dict[CommentKey, CommentKey]:
    """For each copied column, CHECK and key, its comment key in the source and in the new table."""
    copies = {
        CommentKey("COLUMN", source.name, name): CommentKey("COLUMN", table.name, name) for name in source.column_names
    }
    for check in source.checks if "constraints" in clause.included else ():
        name = sibling_name(table.name, check.name)
        copies[CommentKey("CONSTRAINT", source.name, check.name)] = CommentKey("CONSTRAINT", table.name, name)
    for key in source.unique_keys if "indexes" in clause.included else ():
        name = next(copy.name for copy in table.unique_keys if replace(copy, name=key.name) == key)
        copies[CommentKey("INDEX", key.name)] = CommentKey("INDEX", name)
    return copies
