"""Records what a release has: `python tests/compatibility/record_inventories.py LEVEL`.

All functions but `main` run in the release, so they import its modules by the paths that they have there.
"""

import json
import sys
import textwrap
from collections import defaultdict
from dataclasses import fields, is_dataclass
from enum import Enum
from importlib import import_module
from itertools import chain
from pathlib import Path

import exdbsql

HERE = Path(__file__).resolve().parent
ENGINE = HERE.parent.parent / "engine"
MANIFESTS = {2: "schema.base.manifests", 4: "schema.extensions.manifests"}
CALLS = {2: "engine.query.binder.calls", 4: "engine.query.binder.functions.calls"}
CLASSES = {
    2: "syntax.nodes model.table model.routines model.triggers model.access types.domain_types types.composite_types",
    4: "syntax.nodes model.table model.routines model.triggers model.access types.domain_types types.composite_types"
    " model.conflict_policy model.policies model.sequences types.catalog_types types.range_types",
}
TYPE_USES = {
    "column types": "CREATE TABLE t (a {})",
    "routine types": "CREATE FUNCTION f(a {}) RETURNS int LANGUAGE sql AS 'SELECT 1'",
    "cast types": "CREATE VIEW v AS SELECT NULL::{} IS NULL",
}


def classes(level):
    for name in (*CLASSES[level].split(), "types.sql_types"):
        module = import_module(f"exdbsql.schema.{name}")
        for kind in vars(module).values():
            if isinstance(kind, type) and is_dataclass(kind) and kind.__module__ == module.__name__:
                yield f"class {kind.__name__}", [one.name for one in fields(kind)]


def functions(level):
    manifests, calls = import_module(f"exdbsql.{MANIFESTS[level]}").manifests, import_module(f"exdbsql.{CALLS[level]}")
    names = {*calls.FORMS, *calls.AGGREGATE_NAMES, *calls.WINDOW_FUNCTIONS, *calls.REGISTRY.functions}
    names.update(getattr(calls, "SQL_JSON_NAMES", ()))
    yield "functions", names.union(*(one.functions for one in manifests()))
    groups = calls.REGISTRY, *map(calls.REGISTRY.of, manifests())
    overloads = defaultdict(set)
    for table in (table for group in groups for table in (group.functions, group.operators)):
        for one in chain(*table.values()):
            types = (kind.value if isinstance(kind, Enum) else str(kind.represented_as) for kind in one.args)
            overloads[f"overloads {one.name}"].add(f"({','.join(types)})".replace(" ", "_"))
    yield from sorted(overloads.items())


def columns_of(connection, *statements):
    """The result columns of the last statement, or None if one fails."""
    try:
        return [one[0] for one in [connection.execute(text) for text in statements][-1].description or ()]
    except exdbsql.Error:
        return None
    finally:
        connection.rollback()


def sections(level, types, relations):
    """A release cannot list all its types and relations. It tries those of this version."""
    from exdbsql.schema.model.access import PRIVILEGES
    from exdbsql.schema.model.parts import PARTS

    extensions = import_module(f"exdbsql.{MANIFESTS[level]}").extensions
    yield from {"parts": PARTS, "extensions": extensions()}.items()
    yield "objects", [kind.replace(" ", "_") for kind in PRIVILEGES]
    with exdbsql.connect() as connection:
        for name in extensions():
            connection.execute(f'CREATE EXTENSION IF NOT EXISTS "{name}"')
        connection.commit()
        for use, text in TYPE_USES.items():
            names = {one.replace(" ", "_") for one in types if columns_of(connection, text.format(one)) is not None}
            names -= {'"char"'} if level == 2 and use != "cast types" else set()  # It is stored as character.
            yield use, names | ({"record", "trigger", "void"} if use == "routine types" else set())
        for name in sorted(relations):
            if columns := columns_of(connection, f"CREATE VIEW v AS SELECT * FROM {name}", "SELECT * FROM v LIMIT 0"):
                yield f"relation {name}", columns
    yield from functions(level)
    yield from classes(level)


def dump(level, types, relations):
    print(
        json.dumps({key: sorted(words) for key, words in sections(int(level), types.split(","), relations.split(","))})
    )


def main(level):
    from exdbsql.engine.compat.inventories.inventory import OF_LEVEL_2
    from exdbsql.schema.extensions.manifests import extensions

    sys.path += [str(HERE.parent), str(HERE.parent.parent / "examples")]
    with exdbsql.connect() as connection:
        for name in extensions():
            connection.execute(f'CREATE EXTENSION IF NOT EXISTS "{name}"')
        names = connection.execute("""SELECT
            (SELECT string_agg(format_type(oid, NULL), ',') FROM pg_type WHERE typtype <> 'c' AND typname !~ '^_'),
            (SELECT string_agg(relnamespace::regnamespace || '.' || relname, ',') FROM pg_class)""").fetchone()
    code = "sys.path.append(sys.argv[1]); import record_inventories; record_inventories.dump(*sys.argv[2:])"
    released = import_module("released")
    found = json.loads(released.run(code, HERE, level, *names, commit=getattr(released, f"LEVEL_{level}_COMMIT")))
    if level == 2:
        text = textwrap.fill(" ".join(found.pop("functions")), 120)
        (ENGINE / "query/functions/established_names.txt").write_text(text + "\n")
    else:
        found = {key: new for key, words in found.items() if (new := sorted({*words} - OF_LEVEL_2.listed(key)))}
    options = {"subsequent_indent": "  ", "break_on_hyphens": False}
    lines = (textwrap.fill(f"{key}: {' '.join(words)}", 120, **options) + "\n" for key, words in found.items())
    (ENGINE / f"compat/inventories/level_{level}.txt").write_text("".join(lines))


if __name__ == "__main__":
    main(int(sys.argv[1]))
