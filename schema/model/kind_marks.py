"""Shows pg_dump what PostgreSQL's catalogs cannot express: the kind of a table and its parameters.

pg_dump copies a CHECK constraint into CREATE TABLE, and PostgreSQL accepts any. The catalogs therefore give such a table
a *mark*, a check that is always true and has the clauses in a string::

    CONSTRAINT exdbsql_table_0 CHECK (('DISTRIBUTED WITH (on_error = ''quarantine''); CONSTRAINT t_pkey PRIMARY KEY (id)'
        ::text IS NOT NULL))

1. Only a session without ``synchronize_seqscans`` sees marks. pg_dump turns that setting off. Other tools would take a
   mark for a constraint that their model lacks, and try to drop it.
2. The number is the table's depth in its partition tree. A partition also has the marks of its ancestors, because
   PostgreSQL requires that for ATTACH PARTITION.
3. The mark of a node-local table repeats its keys, which a cluster accepts only when the table is created.

:mod:`exdbsql.commands.definitions.restored_tables` reads the marks.
"""

from typing import Final

from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.lexer.stored_names import bare_name, sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED, Check, Table
from exdbsql.schema.model.partitioning.partition_tree import ancestors_of
from exdbsql.schema.model.printing.printer import index_columns_sql, storage_clause, unique_key_sql
from exdbsql.schema.structures.copies import replace

MARK_PREFIX: Final = "exdbsql_table_"


def with_kind_marks(dictionary: Dictionary, *, marks_all: bool) -> Dictionary:
    """The dictionary for the catalogs of a dump. A plain REPLICATED table gets a mark only with `marks_all`."""
    key = "kind marks", marks_all
    if key not in dictionary.cache:
        marked = {
            name: replace(table, checks=(*table.checks, *marks))
            for name, table in dictionary.tables.items()
            if not table.is_temporary and table.query is None and (marks := _marks(dictionary, table, marks_all))
        }
        dictionary.cache[key] = replace(dictionary, tables=dictionary.tables.updated(marked)) if marked else None
    made: Dictionary = dictionary.cache[key] or dictionary
    return made


def _marks(dictionary: Dictionary, table: Table, marks_all: bool) -> list[Check]:
    lineage = sorted([table, *ancestors_of(dictionary, table)], key=lambda one: len(ancestors_of(dictionary, one)))
    marks: list[Check] = []
    for depth, one in enumerate(lineage):
        if marks or marks_all or one.kind is not REPLICATED or one.storage != "auto":
            name = sibling_name(table.name, f"{MARK_PREFIX}{depth}")
            marks.append(Check(name, f"{quote_text(_clauses(dictionary, one))}::text IS NOT NULL"))
    return [mark for mark in marks if mark.name not in table.constraint_names]


def _clauses(dictionary: Dictionary, table: Table) -> str:
    parameters = storage_clause(
        table.storage, table.on_conflict, table.strict_conflicts, table.on_error, table.counters
    )
    clauses = [f"{table.kind.name}{parameters}"]
    if table.kind is not REPLICATED and table.partition_key is None and table.partition_of is None:
        for key in table.unique_keys:
            definition = unique_key_sql(key, primary=key == table.declared_primary_key)
            clauses.append(f"CONSTRAINT {quote_name(bare_name(key.name))} {definition}")
        for index in (one for one in dictionary.indexes_of(table.name) if one.unique and one.is_plain):
            clauses.append(f"INDEX {quote_name(bare_name(index.name))} {index_columns_sql(index)}")
    return "; ".join(clauses)
