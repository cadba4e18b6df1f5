"""Prints publications and replica identities as DDL."""

from collections.abc import Callable, Iterator

from exdbsql.schema.lexer.identifiers import quote_name, quote_names, quote_text
from exdbsql.schema.lexer.stored_names import bare_name, split_name, stored_schema
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.publications import IDENTITY_KINDS
from exdbsql.schema.model.published import members_of


def identity_sql(dictionary: Dictionary, table: str) -> Iterator[str]:
    """The statement for a table whose replica identity is not the default."""
    if table in dictionary.replica_identities:
        kind, index = dictionary.replica_identities[table]
        words = IDENTITY_KINDS["n" if kind == "i" and not index else kind].upper()
        name = f" {quote_name(bare_name(index))}" if index else ""
        yield f"ALTER TABLE {quote_name(table)} REPLICA IDENTITY {words}{name};"


def publications_sql(dictionary: Dictionary, spelled: Callable[[str], str] = str) -> Iterator[str]:
    """The statements for all replica identities and publications. `spelled` gets the names that have no schema."""
    for table in sorted(dictionary.replica_identities):
        yield from identity_sql(dictionary, table)
    for key, one in sorted(dictionary.publications.items()):
        name = f"PUBLICATION {quote_name(spelled(stored_schema(split_name(key)[0], bare_name(key))))}"
        options = f"publish = '{', '.join(one.actions)}'" + ", publish_via_partition_root = true" * one.via_root
        yield f"CREATE {name}{' FOR ALL TABLES' * one.all_tables} WITH ({options});"
        for _, table, columns, where in members_of(dictionary, "published_tables", key).values():
            clauses = f" ({quote_names(columns)})" * bool(columns) + f" WHERE ({where})" * bool(where)
            yield f"ALTER {name} ADD TABLE {quote_name(table)}{clauses};"
        for schema in members_of(dictionary, "published_schemas", key):
            yield f"ALTER {name} ADD TABLES IN SCHEMA {quote_name(spelled(schema))};"
        if one.comment:
            yield f"COMMENT ON {name} IS {quote_text(one.comment)};"
