"""Random statements in the shapes that the planner rewrites.

All tables, views and subqueries have the same columns, so each can stand for any other. A statement is a template:
``<i>``, ``<s>``, ``<f>``, ``<t>`` and ``<n>`` stand for an integer, a text, a boolean, a time and a row count.
Every LIMIT, DISTINCT ON and window orders its rows completely, so a statement has one right answer.
"""

import re
from itertools import count

INTEGERS = ("id", "a", "b", "c")
KINDS = {**dict.fromkeys(INTEGERS, "<i>"), "s": "<s>", "f": "<f>", "t": "<t>"}
COLUMNS = tuple(KINDS)
ALL = ", ".join(COLUMNS)
TABLES = {"p": ", PRIMARY KEY (id)", "q": ", PRIMARY KEY (a, id)", "r": ""}
ORDERS = ("a", "b", "a, b", "a, b, id", "b DESC, id DESC", "f DESC, c DESC, id DESC", "a, c DESC", "b NULLS FIRST, c")
ORDERS += ("s", "t", "a, t", "c", "id", "id DESC", "a, id", "a DESC, b DESC", "s, a")
PREDICATES = ("b IS NOT NULL", "c IS NULL", "f", "NOT f", "a IN (1, 2)", "c > 2", "s = 'ab'", "a = 1 OR b = 2")
PREDICATES += ("NOT (f OR c > 2)", "(c > 2) = false")
TYPES = {"<i>": "integer", "<s>": "text", "<f>": "boolean", "<t>": "timestamp", "<n>": "integer"}
MARK = re.compile("|".join(TYPES))
FUNCTIONS = (
    "of_a(k bigint) RETURNS SETOF p LANGUAGE sql STABLE AS 'SELECT * FROM p WHERE k IS NULL OR a = k'",
    "of_b(k bigint) RETURNS SETOF q LANGUAGE sql STABLE STRICT AS 'SELECT * FROM q WHERE b IS DISTINCT FROM k'",
    "is_same(x bigint, y bigint) RETURNS boolean LANGUAGE sql IMMUTABLE AS 'SELECT x = y'",
)


class Planned:
    def __init__(self, rng):
        self.rng, self.relations, self.numbers = rng, list(TABLES), count()

    def pick(self, *choices):
        """One of the choices, or its result if it is a function."""
        found = self.rng.choice(choices)
        return found() if callable(found) else found

    def value(self, mark, nulls=0.08):
        if mark == "<n>":
            return self.pick(0, 1, 1, 2, 3, 5, 9, 500)
        if self.rng.random() < nulls:
            return None
        if mark == "<i>":
            return self.pick(1, 1, 2, self.rng.randrange(6), self.rng.randrange(6), self.rng.randrange(-1, 30))
        if mark == "<t>":  # The session's clocks skip an hour on the first day, and repeat one on the second.
            return f"2021-{self.pick('03-28', '10-31')} 0{self.rng.randrange(5)}:{self.pick('00', '30')}"
        return (
            self.pick(True, False)
            if mark == "<f>"
            else self.pick("", "a", "ab", "ab", "abc", "Ab", "a_", "b", "1a", "1A")
        )

    def values(self, template):
        return [self.value(mark) for mark in MARK.findall(template)]

    def filled(self, template):
        return with_literals(template, self.values(template))

    def schema(self):
        yield "SET timezone = 'Europe/Berlin'"
        yield "CREATE SEQUENCE ticks"
        for name, key in TABLES.items():
            yield f"CREATE TABLE {name} (id bigint, a int, b int, c bigint, s varchar(9), f boolean, t timestamp{key})"
            for _ in range(self.rng.randrange(2, 9)):
                where = self.pick("", "", "", f" WHERE {self.pick(*PREDICATES)}")
                yield f"CREATE INDEX ON {name} ({self.pick(*ORDERS, 'lower(s)', '(a + b)', '(c > 2)')}){where}"
            rows = (self.row(number, name) for number in range(self.pick(3, 12, 25, 40)))
            yield f"INSERT INTO {name} VALUES {', '.join(rows)}"
        yield from (f"CREATE FUNCTION {function}" for function in FUNCTIONS)
        for number in range(6):
            barrier = self.pick("", "", "", " WITH (security_barrier)")
            yield self.filled(f"CREATE VIEW v{number} ({ALL}){barrier} AS {self.query(0)}")
        self.relations += [*TABLES, *TABLES, *(f"v{number}" for number in range(6))]

    def row(self, number, table):
        rest = [self.value(KINDS[name], 0 if (table, name) == ("q", "a") else 0.2) for name in COLUMNS[1:]]
        return with_literals(f"({', '.join(KINDS.values())})", [number, *rest])

    def alias(self):
        return f"x{next(self.numbers)}"

    def integer(self, scope):
        return f"{self.pick(*scope)}.{self.pick(*INTEGERS)}"

    def restriction(self, x):
        """A condition on one relation."""
        n, op, order = self.integer([x]), self.pick("<", "<=", ">", ">="), self.pick(*ORDERS)
        names = re.findall("[a-z]+", order)
        row, marks = ", ".join(f"{x}.{name}" for name in names), ", ".join(KINDS[name] for name in names)
        number, no = self.rng.randrange(4), self.pick("", "", "NOT ")
        return self.pick(
            *(f"{n} = <i>", f"{n} = <i>", f"{x}.a = <i>", f"{n} {op} <i>", f"{n} <> <i>", f"{n} IS {no}NULL"),
            *(f"{n} {no}IN (<i>, <i>, <i>)", f"{n} = ANY (ARRAY[<i>, <i>])", f"{n} {no}BETWEEN <i> AND <i>"),
            *(f"({row}) {op} ({marks})", f"({row}) = ({marks})", f"({row}) {no}IN (({marks}), ({marks}))"),
            f"({x}.a {op[0]} {number} OR {x}.a = {number} AND {x}.b {op} <i>)",
            *(f"({n} {op} <i> AND {n} {op[0]} <i>)", f"{n} IS NOT DISTINCT FROM <i>", f"{n} {op} <i> + 0.5"),
            *(f"{no}{x}.f", f"{x}.f IS {no}{self.pick('TRUE', 'FALSE')}", f"{x}.f = <f>", f"{n}::numeric = <i>"),
            *(f"(<i> IS NULL OR {n} = <i>)", f"(<i> = 1 OR {n} = <i>)", f"{n} = coalesce(<i>, {n})"),
            *(f"CASE WHEN <f> THEN {n} = <i> ELSE true END", f"coalesce({n}, 1) = <i>", f"is_same({n}, <i>)"),
            *(f"{x}.s::text LIKE <s> || '%'", f"lower({x}.s) = <s>", f"starts_with({x}.s, <s>)", f"{x}.s = <s>"),
            *(f"{x}.s ~ ('^' || <s> || '{self.pick('', '.*', 'b?', '|b', '$')}')", f"{x}.a + {x}.b = <i>"),
            *(f"{x}.t {self.pick(op, '=')} <t>::{self.pick('timestamptz', 'date')}", f"{n} <> ALL ('{{}}'::int[])"),
            *(f"{n} {op} ANY (ARRAY[<i>, <i>])", f"{x}.s ILIKE <s> || '%'", f"{x}.s ~ ('^(' || <s> || ')$')"),
            *(f"{n} = (SELECT a FROM p WHERE id = <i>)", f"({n}::text)::int = <i>"),
            *(re.sub(r"\b([a-z])\b", rf"{x}.\1", f"({self.pick(*PREDICATES)})") for _ in range(3)),
        )

    def link(self, scope, x):
        """A condition that joins a relation to earlier ones."""
        left, right, y = self.integer(scope), self.integer([x]), self.pick(*scope)
        return self.pick(
            *[f"{left} = {right}", f"{x}.id = {left}", f"{y}.id = {right}"] * 3,
            *(f"{x}.a = {y}.a AND {x}.id = {left}", f"{x}.id BETWEEN {left} AND {left} + 1"),
            *(f"{x}.id = ANY (ARRAY[{left}, {y}.b])", f"({x}.id = {left} OR {right} = {y}.id)"),
            *(f"{x}.id = coalesce({left}, 1)", f"{x}.s = {y}.s AND {x}.b IS NOT DISTINCT FROM {left}"),
        )

    def condition(self, scope, depth):
        kind = self.rng.random()
        if kind < 0.08:
            form = self.pick("({}) = true", "false = ({})", "({}) = <f>", "({}) <> <f>", "({}) IS TRUE", "NOT ({})")
            form = self.pick(form, form, "({}) IS FALSE", "({}) IS NOT TRUE", None)
            inner = self.condition(scope, depth)
            return form.format(inner) if form else f"NOT ({inner} OR {self.condition(scope, 0)})"
        if kind < 0.25:
            return f"({self.condition(scope, depth)} {self.pick('OR', 'OR', 'AND')} {self.condition(scope, 0)})"
        if kind < 0.7 or depth < 1:
            return self.restriction(self.pick(*scope))
        source, inner = self.joins(depth - 1)
        no, outer, selected = self.pick("", "", "NOT "), self.integer(scope), self.integer(inner)
        free, linked = (f"FROM {source}{self.where(inner, depth - 1, around)}" for around in ((), scope))
        return self.pick(
            *[f"{no}EXISTS (SELECT 1 {linked})", f"{outer} {no}IN (SELECT {selected} {free})"] * 2,
            f"({outer}, {scope[0]}.b) {no}IN (SELECT {selected}, {inner[0]}.b {self.pick(free, linked)})",
            f"{outer} >= (SELECT {self.pick('min', 'max', 'count')}({selected}) {linked})",
        )

    def where(self, scope, depth, outer=()):
        parts = [self.link(outer, self.pick(*scope))] if outer else []
        parts += [self.condition(scope, depth) for _ in range(self.pick(0, 0, 1, 1, 1, 2))]
        return f" WHERE {' AND '.join(parts)}" if parts else ""

    def source(self, x, depth, before=()):
        kind = self.rng.random()
        if kind < 0.06:
            return f"{self.pick('of_a', 'of_b')}({self.integer(before) if before else '<i>'}) {x}"
        if kind < 0.6 or depth < 1:
            return f"{self.pick(*self.relations)} {x}"
        return f"{'LATERAL ' if before else ''}({self.query(depth - 1, before)}) {x} ({ALL})"

    def joins(self, depth):
        """A FROM list, and its aliases."""
        scope = [self.alias()]
        text = self.source(scope[0], depth)
        for _ in range(self.pick(0, 0, 1, 1, 2, 3) if depth else self.pick(0, 0, 1)):
            kind, added = self.pick(*["INNER", "LEFT"] * 4, "RIGHT", "FULL"), [self.alias()]
            is_lateral = kind in ("INNER", "LEFT") and self.rng.random() < 0.25
            right = self.source(added[0], depth, scope if is_lateral else ())
            if depth and self.rng.random() < 0.15:
                y = self.alias()
                right = f"({right} {self.pick('INNER', 'LEFT')} JOIN {self.source(y, 0)} ON {self.link(added, y)})"
                added.append(y)
            on = f"{added[0]}.id = {self.integer(scope)}" if kind == "FULL" else self.link(scope, self.pick(*added))
            scope += added
            text += f" {kind} JOIN {right} ON {on}{self.pick('', '', f' AND {self.condition(scope, 0)}')}"
        return text, scope

    def outputs(self, scope):
        x, y = self.pick(*scope), self.alias()
        found = {name: f"{self.pick(x, x, x, *scope)}.{name}" for name in COLUMNS}
        counted = f"(SELECT count(*) FROM q {y} WHERE {y}.a = {x}.b)"
        computed = ("2 + 0", f"coalesce({x}.c, 1)", f"{x}.a + {x}.b", f"({x}.b IS NULL)::int", counted)
        if self.rng.random() < 0.4:
            found[self.pick("b", "c")] = self.pick(*computed)
        return found

    def order(self):
        return f"{self.pick(*ORDERS)}, {ALL}"

    def query(self, depth, outer=()):
        """A query with the common columns. It may depend on the relations in `outer`."""
        source, scope = self.joins(depth)
        rest, outputs = f"FROM {source}{self.where(scope, depth, outer)}", self.outputs(scope)
        x, key = scope[0], self.pick("a", "b", "id", "a, b")

        def listed(**others):
            return ", ".join(f"{expr} AS {name}" for name, expr in (outputs | others).items())

        def spelled(names):
            return re.sub("[a-z]+", lambda name: outputs[name[0]], names)

        def grouped():
            folded = {name: f"{'bool_or' if name == 'f' else self.pick('min', 'max')}({x}.{name})" for name in COLUMNS}
            keys = {name: f"{x}.{name}" for name in key.split(", ")}
            by = self.pick("{}", "{}", "{}", "ROLLUP ({})").format(", ".join(keys.values()))
            having = self.pick("", "", " HAVING count(*) > 1", f" HAVING {self.pick(*keys.values())} = <i>")
            return f"SELECT {listed(**folded | keys | {'c': 'count(*)'})} {rest} GROUP BY {by}{having}"

        def windowed():
            call = self.pick("row_number()", "rank()", "count(*)", f"max({x}.b)", f"lead({outputs['a']})")
            order = self.order() if call.startswith(("row_number", "lead")) else self.pick(*ORDERS)
            partition = self.pick("", f"PARTITION BY {spelled(key)} ")
            return f"SELECT {listed(c=f'{call} OVER ({partition}ORDER BY {spelled(order)})')} {rest}"

        def combined():
            operator = self.pick("UNION ALL", "UNION ALL", "UNION ALL", "UNION", "INTERSECT", "EXCEPT", "EXCEPT ALL")
            return f"{plain} {operator} ({self.query(0)})"

        plain, w = f"SELECT {listed()} {rest}", self.alias()
        ticked = f"SELECT {listed()}, nextval('ticks') AS tick {rest}"
        common = f"WITH {w} AS {self.pick('', 'MATERIALIZED', 'NOT MATERIALIZED')} ({plain}) SELECT * FROM {w}"
        text = self.pick(
            *(plain, plain, plain, plain, grouped, grouped, windowed, combined, f"SELECT DISTINCT {listed()} {rest}"),
            f"SELECT id, a, b, c + tick - tick AS c, s, f, t FROM ({ticked}) {w}",
            common + self.pick(self.where([w], 0), f" WHERE id IN (SELECT b FROM {w})"),
            None,
        )
        limit = self.pick("", " LIMIT <n>", " LIMIT <n>", " LIMIT <n> OFFSET 2")
        if text is None:
            return f"SELECT DISTINCT ON ({key}) {listed()} {rest} ORDER BY {key}, {self.order()}{limit}"
        return self.pick(text, text, f"{text} ORDER BY {self.order()}{limit}")

    def narrow_query(self):
        """A query that leaves most columns unused."""
        source, scope = self.joins(1)
        rest, n = f"FROM {source}{self.where(scope, 1)}", self.integer(scope)
        order = re.sub("([a-z]+)", rf"{self.pick(*scope)}.\1", self.pick(*ORDERS))
        keys = re.sub(" [A-Z]+", "", order)
        return self.pick(
            *(f"SELECT count(*) {rest}", f"SELECT min({n}), max({n}) {rest}", f"SELECT {n} {rest}"),
            *(f"SELECT {distinct}{keys} {rest} ORDER BY {order} LIMIT <n>" for distinct in ("", "", "DISTINCT ")),
            f"SELECT {keys}, count({n}) {rest} GROUP BY {keys} ORDER BY {order} LIMIT <n>",
            f"SELECT {keys}, rank() OVER (ORDER BY {order}) {rest} ORDER BY {order} LIMIT <n>",
            f"SELECT {keys} {rest} ORDER BY {order} FETCH FIRST 2 ROWS WITH TIES",
            f"SELECT {n}, {self.condition(scope, 1)} {rest}",
        )

    def search(self):
        """A query of one table with several conditions."""
        conditions = " AND ".join(self.condition(["x"], 0) for _ in range(self.pick(1, 2, 2, 3)))
        page = self.pick("", f" ORDER BY {self.order()} LIMIT <n>") + self.pick("", "", " FOR UPDATE")
        return f"SELECT * FROM {self.pick(*TABLES)} x WHERE {conditions}{page}"

    def change(self):
        table, (source, scope) = self.pick(*TABLES), self.joins(1)
        joined = f"{source} WHERE {self.link(scope, 'x')} AND {self.condition([*scope, 'x'], 1)}"
        assigned = self.pick("b = x.c", "c = x.c + 1", "f = NOT x.f, s = <s>", "b = <i>, t = <t>")
        keys = f"SELECT DISTINCT {self.integer(scope)} AS k FROM {source}{self.where(scope, 0)}"
        return self.pick(
            f"UPDATE {table} x SET {assigned} FROM {joined} RETURNING x.*",
            f"UPDATE {table} x SET {assigned}{self.where(['x'], 1)} RETURNING x.*",
            f"DELETE FROM {table} x USING {joined} AND x.id % 3 = <i> RETURNING x.*",
            f"DELETE FROM {table} WHERE ctid IN (SELECT ctid FROM {table} ORDER BY {self.order()} LIMIT 1) RETURNING *",
            f"MERGE INTO {table} x USING ({keys}) m ON x.id = k WHEN MATCHED THEN UPDATE SET {assigned}"
            " WHEN NOT MATCHED AND k < 50 THEN INSERT (id, a) VALUES (k, 1)",
        )

    def statement(self):
        return self.pick(*[self.search, self.narrow_query, lambda: self.query(self.pick(0, 1, 1, 2))] * 2, self.change)


def with_literals(template, values):
    remaining = iter(values)

    def literal(mark):
        value = next(remaining)
        text = "NULL" if value is None else repr(value)
        return f"{text}::{TYPES[mark[0]]}" if value is None or mark[0] == "<t>" else text

    return MARK.sub(literal, template)


def with_parameters(template):
    numbers = count(1)
    return MARK.sub(lambda mark: f"${next(numbers)}::{TYPES[mark[0]]}", template)
