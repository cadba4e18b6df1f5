"""Lists what the release of level 2 has. Run it as `python tests/compatibility/level_2_inventory.py` to record that."""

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
MODULES = "syntax.nodes model.table model.routines model.triggers model.access types.domain_types types.composite_types"
TYPE_USES = {
    "column types": "CREATE TABLE t (a {})",
    "routine types": "CREATE FUNCTION f(a {}) RETURNS int LANGUAGE sql AS 'SELECT 1'",
    "cast types": "CREATE VIEW v AS SELECT NULL::{} IS NULL",
}


def classes():
    for name in (*MODULES.split(), "types.sql_types"):
        module = import_module(f"exdbsql.schema.{name}")
        for kind in vars(module).values():
            if isinstance(kind, type) and is_dataclass(kind) and kind.__module__ == module.__name__:
                yield f"class {kind.__name__}", [one.name for one in fields(kind)]


def functions():
    from exdbsql.schema.base.manifests import manifests  # its path in the release

    calls = import_module("exdbsql.engine.query.binder.calls")
    names = {*calls.FORMS, *calls.AGGREGATE_NAMES, *calls.WINDOW_FUNCTIONS, *calls.REGISTRY.functions}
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


def sections(types, relations):
    """This runs in the release, which cannot list all its types and relations. It tries those of this version."""
    from exdbsql.schema.base.manifests import extensions  # its path in the release
    from exdbsql.schema.model.access import PRIVILEGES  # its path in the release
    from exdbsql.schema.model.parts import PARTS  # its path in the release

    yield from {"parts": PARTS, "extensions": extensions(), "objects": PRIVILEGES}.items()
    with exdbsql.connect() as connection:
        for name in extensions():
            connection.execute(f'CREATE EXTENSION IF NOT EXISTS "{name}"')
        connection.commit()
        for use, text in TYPE_USES.items():
            names = {one.replace(" ", "_") for one in types if columns_of(connection, text.format(one)) is not None}
            names -= set() if use == "cast types" else {'"char"'}  # The release stores it as character.
            yield use, names | ({"record", "trigger", "void"} if use == "routine types" else set())
        for name in sorted(relations):
            if columns := columns_of(connection, f"CREATE VIEW v AS SELECT * FROM {name}", "SELECT * FROM v LIMIT 0"):
                yield f"relation {name}", columns
    yield from functions()
    yield from classes()


def record(types, relations):
    found = {key: " ".join(sorted(words)) for key, words in sections(types.split(","), relations.split(","))}
    engine = HERE.parent.parent / "engine"
    (engine / "query/functions/established_names.txt").write_text(textwrap.fill(found.pop("functions"), 120) + "\n")
    options = {"subsequent_indent": "  ", "break_on_hyphens": False}
    lines = (textwrap.fill(f"{key}: {words}", 120, **options) + "\n" for key, words in found.items())
    (engine / "compat/level_2/inventory.txt").write_text("".join(lines))


def main():
    from exdbsql.schema.extensions.manifests import extensions

    sys.path += [str(HERE.parent), str(HERE.parent.parent / "examples")]
    with exdbsql.connect() as connection:
        for name in extensions():
            connection.execute(f'CREATE EXTENSION IF NOT EXISTS "{name}"')
        names = connection.execute("""SELECT
            (SELECT string_agg(format_type(oid, NULL), ',') FROM pg_type WHERE typtype <> 'c' AND typname !~ '^_'),
            (SELECT string_agg(relnamespace::regnamespace || '.' || relname, ',') FROM pg_class)""").fetchone()
    code = "sys.path.append(sys.argv[1]); import level_2_inventory; level_2_inventory.record(*sys.argv[2:])"
    released = import_module("released")
    released.run(code, HERE, *names, commit=released.LEVEL_2_COMMIT)


if __name__ == "__main__":
    main()
