"""Random DDL on LOCAL and DISTRIBUTED tables and their types. Few names are used, so that they often change meaning."""

import random
from contextlib import suppress

import exdbsql as exdb
from exdbsql.schema.types.codec import pack

SCHEMA = """
CREATE SCHEMA other;
CREATE TYPE stage AS ENUM ('p', 'q');
CREATE TYPE side AS ENUM ('p', 'q');
CREATE DOMAIN amount AS integer DEFAULT 3 CHECK (VALUE > 0);
CREATE TYPE pair AS (a side, b amount);
CREATE DISTRIBUTED TABLE m0 (id integer PRIMARY KEY, a integer, b integer, c stage);
CREATE LOCAL TABLE m1 (id integer, a stage[], b pair, c text NOT NULL);
CREATE DISTRIBUTED TABLE m2 (id integer REFERENCES m0, k side, a pair[], b amount, PRIMARY KEY (id, k));
CREATE LOCAL TABLE m3 (id integer PRIMARY KEY, a integer UNIQUE, b integer GENERATED ALWAYS AS (id * 2) STORED, c stage)
"""
ROWS = """
INSERT INTO m0 VALUES (1, 10, 11, 'p'), (2, 20, NULL, 'q'), (3, 30, 31, NULL);
INSERT INTO m1 VALUES (1, '{p,q,NULL}', '(q,1)', 'x'), (2, '{{q},{p}}', NULL, 'y');
INSERT INTO m2 VALUES (1, 'p', '{"(p,2)",NULL}', 4), (2, 'q', NULL, 5);
INSERT INTO m3 (id, a, c) VALUES (1, 7, 'q'), (2, 8, 'p');
DELETE FROM m0 WHERE id = 3
"""
_COLUMNS = (
    *("integer", "integer DEFAULT {n}", "integer NOT NULL DEFAULT {n}", "amount", "numeric DEFAULT {n}.50"),
    *("stage DEFAULT '{l}'", "stage[] DEFAULT '{{{l}}}'", "timestamptz DEFAULT now()", "jsonb DEFAULT '[{n}]'"),
    "pair DEFAULT '(q,{n})'",
)
_STATEMENTS = (
    *("ALTER TABLE {t} ADD {c} " + column for column in _COLUMNS),
    *("ALTER TABLE {t} DROP {c}, ADD {c} " + column for column in _COLUMNS[:6]),
    *["ALTER TABLE {t} DROP {c} CASCADE", "ALTER TABLE {t} RENAME {c} TO {d}"] * 3,
    "ALTER TABLE {t} RENAME {c} TO z; ALTER TABLE {t} RENAME {d} TO {c}; ALTER TABLE {t} RENAME z TO {d}",
    *("ALTER TABLE {t} ALTER {c} " + action for action in ("SET DEFAULT {n}", "DROP DEFAULT", "DROP NOT NULL")),
    *("ALTER TABLE {t} ALTER {c} " + action for action in ("DROP EXPRESSION", "TYPE integer", "TYPE bigint")),
    *["ALTER TABLE {t} ALTER {c} TYPE numeric", "ALTER TABLE {t} ALTER {c} TYPE numeric(22, 2)"] * 2,
    *("ALTER TABLE {t} ADD CHECK (id < 9) NOT VALID", "ALTER TABLE {t} DROP CONSTRAINT {t}_pkey CASCADE"),
    *("ALTER TABLE {t} RENAME TO {u}", "ALTER TABLE {t} SET SCHEMA {s}", "ALTER TYPE {e} SET SCHEMA {s}"),
    "ALTER TABLE {t} RENAME TO z; ALTER TABLE {u} RENAME TO {t}; ALTER TABLE z RENAME TO {u}",
    "CREATE LOCAL TABLE z (LIKE {t}); DROP TABLE {t}; ALTER TABLE z RENAME TO {t}",
    *("CREATE INDEX ON {t} ({c})", "CREATE INDEX ON {t} (id) WHERE {c} > '{l}'"),
    *["ALTER TYPE {e} ADD VALUE '{l}'", "ALTER TYPE {e} ADD VALUE '{l}' BEFORE '{m}'"] * 2,
    *["ALTER TYPE stage RENAME VALUE '{l}' TO '{m}'"] * 5,
    "ALTER TYPE {e} RENAME VALUE '{l}' TO 'z{n}'; ALTER TYPE {e} ADD VALUE '{l}'",
    "ALTER TYPE stage RENAME TO z; ALTER TYPE side RENAME TO stage; ALTER TYPE z RENAME TO side",
    *("ALTER TYPE pair " + action for action in ("ADD ATTRIBUTE {c} text", "RENAME ATTRIBUTE {c} TO {d}")),
    *("ALTER TYPE pair DROP ATTRIBUTE {c}", "ALTER DOMAIN amount SET DEFAULT {n}"),
    "DROP TYPE stage CASCADE; CREATE TYPE stage AS ENUM ('q', 'p')",
)


def run(con: exdb.Connection, script: str) -> None:
    for statement in script.split(";"):
        con.execute(statement)


def migrate(con: exdb.Connection, rng: random.Random, transactions: int) -> list[str]:
    """Commit random transactions of DDL, and return their statements."""
    con.execute("SET search_path = public, other")
    done: list[str] = []
    while transactions:
        con.execute("BEGIN")
        accepted = [text for text in (_statement(rng) for _ in range(rng.choice((1, 1, 6)))) if _attempt(con, text)]
        con.execute("COMMIT")
        done += accepted
        transactions -= bool(accepted)
    return done


def _statement(rng: random.Random) -> str:
    names = [*rng.sample(["m0", "m1", "m2", "m3", "m4"], 2), *rng.sample("abcd", 2), *rng.sample("pqrs", 2)]
    names += [rng.choice(("stage", "side")), rng.choice(("public", "other")), rng.randrange(100, 999)]
    return rng.choice(_STATEMENTS).format(**dict(zip("tucdlmesn", names, strict=True)))


def _attempt(con: exdb.Connection, text: str) -> bool:
    con.execute("SAVEPOINT attempt")
    with suppress(exdb.ProgrammingError, exdb.NotSupportedError, exdb.DdlNotSupportedError, exdb.DataError):
        run(con, text)
        return True
    con.execute("ROLLBACK TO attempt")
    return False


def stored_rows(database) -> dict[str, list[str]]:
    """The rows of the node-local tables, with the positions of labels and the names of fields."""
    stores = [store for store in database.engine.tables.values() if store.kind.value != "REPLICATED"]
    for store in stores:
        store.check()
    return {store.name: sorted(f"{row!r} {pack(row).hex()}" for row in store.rows_at().values()) for store in stores}
