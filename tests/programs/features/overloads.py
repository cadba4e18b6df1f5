"""Routines and operators with the names of built-in ones, before and after the definitions that use those names."""

from ..generator import feature, listed

OVERLOADS = (
    "FUNCTION {}.round(float8, integer) RETURNS numeric IMMUTABLE RETURN 100 + $2",
    "FUNCTION {}.sign(integer) RETURNS integer IMMUTABLE RETURN 200",
    "FUNCTION {}.trunc(numeric) RETURNS numeric IMMUTABLE RETURN 300",
    "FUNCTION {}.array_ndims(integer[]) RETURNS integer IMMUTABLE RETURN 400",
    "AGGREGATE {}.max(uuid) (SFUNC = public.first_uuid, STYPE = uuid)",
    "AGGREGATE {}.bit_or(integer) (SFUNC = int4pl, STYPE = integer, INITCOND = '500')",
    "OPERATOR {}.^ (LEFTARG = integer, RIGHTARG = integer, FUNCTION = mod)",
)
CALLS = ("round({n}, 1)", "round({i}, 1)", "sign({i})", "sign({n})", "trunc({n})", "array_ndims(ARRAY[{i}])", "{i} ^ 2")
PATHS = ("public", "public, extra", "extra, public", "extra, public, pg_catalog")


def _call(g, i="i", n="n"):
    call = g.choice(CALLS)
    return ("" if "^" in call else g.maybe("pg_catalog.", 0.2)) + call.format(i=i, n=n)


def _definition(g, queries):
    name = g.name("o")
    match g.randrange(6):
        case 0:
            return f"ALTER TABLE extra.t ADD {name} numeric GENERATED ALWAYS AS ({_call(g)}) STORED"
        case 1:
            return f"ALTER TABLE extra.t ADD {name} numeric DEFAULT {_call(g, '3', '2.56')}"
        case 2:
            return f"ALTER TABLE extra.t ADD CHECK ({_call(g)} < 100 OR i < 3) NOT VALID"
        case 3:
            queries.append(f"SELECT extra.{name}(3, 2.56)")
            body = g.choice(["RETURN {}", "BEGIN ATOMIC SELECT {}; END"]).format(_call(g))
            return f"CREATE FUNCTION extra.{name}(i integer, n numeric) RETURNS numeric {body}"
    queries.append(f"TABLE extra.{name}")
    items = listed(f"max({_call(g)}) AS c{at}" for at in range(3))
    return f"CREATE VIEW extra.{name} AS SELECT {items}, bit_or(i) FROM extra.t"


def _support_functions(g, queries):
    """An aggregate and an operator, before and after functions with the signature of a built-in one."""
    name, own = g.choice(["gcd", "int4mul"]), g.choice(["public", "extra"])
    schemas = ["", "pg_catalog."]
    for symbol in ("#<", "#<<"):
        aggregate = f"extra.{g.name('o')}"
        yield f"CREATE AGGREGATE {aggregate}(integer) (SFUNC = {g.choice(schemas)}{name}, STYPE = int, INITCOND = '6')"
        yield f"CREATE OPERATOR extra.{symbol} (LEFTARG = int, RIGHTARG = int, FUNCTION = {g.choice(schemas)}{name})"
        yield f"CREATE OR REPLACE FUNCTION {own}.{name}(integer, integer) RETURNS integer IMMUTABLE RETURN 600"
        queries.append(f"SELECT {aggregate}(4), 4 OPERATOR(extra.{symbol}) 6")
        schemas.append(f"{own}.")


@feature(0.25, in_transaction=False)
def overload_built_ins(g):
    """The overloads in public remain for the rest of the program."""
    yield from ("RESET ROLE", "CREATE SCHEMA extra", "CREATE TABLE extra.t AS SELECT 2 AS i, 1.26 AS n")
    yield "CREATE OR REPLACE FUNCTION first_uuid(uuid, uuid) RETURNS uuid STRICT RETURN least($1, $2)"
    queries = [f"INSERT INTO extra.t VALUES ({i}, 7.89) RETURNING *" for i in (1, 4)]
    for overload in g.sample(OVERLOADS, 4):
        yield from (f"SET search_path = {g.choice(PATHS)}", _definition(g, queries))
        yield from (f"CREATE {overload.format(g.choice(['public', 'extra']))}", _definition(g, queries))
    yield from _support_functions(g, queries)
    yield "RESET search_path"
    if g.is_disrupted:
        yield f"\\dump {g.choice(['exdbsql', 'pg_dump'])}"
    yield from (*queries, "DROP SCHEMA extra CASCADE")
