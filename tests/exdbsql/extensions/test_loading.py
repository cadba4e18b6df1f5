"""Folders are loaded on first use, and their manifests agree with their modules."""

import json
import subprocess
import sys

import pytest

from exdbsql.engine.mvcc.indexing.index_methods import classes_of
from exdbsql.engine.query.binder.functions.calls import FORMS, is_built_in_function
from exdbsql.engine.query.functions.aggregates import AGGREGATE_NAMES
from exdbsql.engine.query.functions.registry import REGISTRY, first_oid
from exdbsql.engine.query.functions.signatures import takes_extension_type
from exdbsql.schema.extensions.manifests import manifests
from exdbsql.schema.types.registry import TYPES

PLAIN = [
    "CREATE TABLE vector (id serial PRIMARY KEY, s text CHECK (length(s) % 2 = 1), d date, j jsonb, a int[], hstore int)",
    "CREATE TYPE daterange AS ENUM ('a')",
    "CREATE INDEX ON vector USING gin (j)",
    "CREATE VIEW v AS SELECT lower(s) || 'x' AS citext, 'a'::daterange AS r FROM vector",
    "INSERT INTO vector (s, d, j, a) VALUES ('a', '2000-01-01', '{}', '{1}')",
    "SELECT max(s), sum(id), avg(id), bit_or(id), min(d + 1) FROM vector WHERE j @> '{}' AND a && '{1}' AND s ~ 'a'",
    "SELECT unnest(a), substring(s, 1, 1), position('a' IN s), extract(year FROM d), j -> 'a', id << 1 FROM vector",
    "SELECT now() AT TIME ZONE 'UTC', replace('a', 'a', 'b') LIKE 'b', gen_random_uuid(), 'a' || 'b', r::text FROM v",
]
RUN = """
import json, sys, exdbsql
connection = exdbsql.connect()
connection.autocommit = True
for text in sys.argv[1:]:
    connection.execute(text)
print(json.dumps([name for name in sys.modules if name == "numpy" or name.startswith("exdbsql.extensions.")]))
"""
RACE = """
import sys, exdbsql
from concurrent.futures import ThreadPoolExecutor
sys.setswitchinterval(1e-4)
def run(text):
    connection = exdbsql.connect()
    connection.autocommit = True
    for name in ("hstore", "citext", "pg_trgm"):
        connection.execute(f"CREATE EXTENSION {name}")
    catalog = "SELECT oid, proname FROM pg_proc UNION ALL SELECT oid, oprname FROM pg_operator"
    return connection.execute(text).fetchall(), connection.execute(catalog).fetchall()
results = list(ThreadPoolExecutor(4).map(run, sys.argv[1:]))
assert all(one == ([(True,)], results[0][1]) for one in results)
print(results[0][1])
"""
FIRST_USES = [
    "SELECT 'a=>1'::hstore ? 'a'",
    "SELECT strpos('A'::citext, 'a') = 1",
    "SELECT int4range(1, 3) @> 2",
    "SELECT 'cats' @@ 'cat'::tsquery",
]


def run(script, *statements):
    done = subprocess.run([sys.executable, "-c", script, *statements], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.slow
def test_a_program_loads_only_the_folders_that_it_uses():
    extra = ["CREATE EXTENSION vector SCHEMA pg_catalog", "CREATE EXTENSION citext", "SELECT 'a'::citext || 1 + 1"]
    loaded = set(json.loads(run(RUN, *PLAIN, *extra))) - {one.package for one in manifests()}
    assert {name.split(".")[:3][-1] for name in loaded} == {"citext"}


@pytest.mark.slow
def test_results_and_oids_depend_neither_on_the_order_of_loading_nor_on_threads():
    assert run(RACE, *FIRST_USES) == run(RACE, FIRST_USES[-1])


@pytest.mark.parametrize("manifest", manifests(), ids=lambda one: one.name)
def test_a_manifest_lists_what_its_modules_provide(manifest):
    entries, types = REGISTRY.of(manifest), TYPES.load(manifest)
    assert {name for t in types for name in (t.name, t.short_name, *t.spellings)} == set(manifest.types)
    assert {*entries.functions, *entries.aggregates} == set(manifest.functions) - (
        REGISTRY.functions.keys() - entries.functions.keys()
    )
    assert not manifest.version or set(manifest.overloaded) == set(filter(is_built_in_function, manifest.functions))
    assert set(entries.operators) == set(manifest.operators)
    assert {one.name for one in classes_of(manifest)} == set(manifest.operator_classes)
    assert max(len(entries.signatures), len(entries.casts)) <= manifest.oid_count
    assert manifest.version or first_oid(manifest) + manifest.oid_count <= 15000
    for name, overloads in (entries.functions | entries.aggregates).items():
        is_core = any(name in names for names in (REGISTRY.functions, AGGREGATE_NAMES, FORMS))
        assert not is_core or all(map(takes_extension_type, overloads)), name
    for source, target in entries.casts:
        assert {source.removesuffix("[]"), target.removesuffix("[]")} & set(manifest.types)
