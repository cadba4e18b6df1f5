"""Text search configurations. Views and indexes must follow their renames and drops."""

from ..generator import feature

OWN = "SELECT oid::regconfig::text FROM pg_ts_config WHERE oid > 16383"


@feature(0.2)
def create_search_configuration(g):
    name, table = g.name("s"), g.table("r")
    yield f"CREATE TEXT SEARCH CONFIGURATION {name} (COPY = english)"
    yield f"ALTER TEXT SEARCH CONFIGURATION {name} ALTER MAPPING FOR asciiword WITH {g.choice(['simple', 'french_stem'])}"
    yield f"CREATE INDEX {g.name('i')} ON {table} USING gin (to_tsvector('{name}', {g.column(table, ['text'])}))"


@feature(0.2)
def change_search_configuration(g):
    [name] = g.lookup(OWN)
    target = f"TEXT SEARCH CONFIGURATION {name}"
    yield f"SELECT to_tsvector('{name}', 'The cats')::text"
    yield g.choice([f"DROP {target}", f"DROP {target} CASCADE", f"ALTER {target} RENAME TO {g.name('s')}"])
