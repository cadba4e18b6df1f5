"""Random statements that call a routine, take sequence values, lock rows or fail, over the tables of `observers`.

Only forms whose effects do not depend on PostgreSQL's choice of a join or scan are made. Every query has one column,
``v``, and a defined order. No condition is constant, because PostgreSQL would fold it.
"""

import re
from random import Random


class Effects:
    def __init__(self, seed):
        self.rng = Random(f"effects {seed}")

    def statement(self):
        return self._fill(
            3,
            "{query}",
            "{query}",
            "SELECT {value}, {value}",
            "INSERT INTO taken {query} RETURNING id",
            "INSERT INTO taken VALUES ({value}), ({value}) RETURNING id",
            "WITH c AS ({query}) INSERT INTO taken SELECT v FROM c WHERE {test} RETURNING id",
            "UPDATE sink SET a = {value} WHERE {test} RETURNING a",
            "UPDATE sink SET (a, b) = (SELECT f(sink.id), {value}) WHERE {test} RETURNING a, b",
            "DELETE FROM sink WHERE id = 1 AND {test} RETURNING {value}",
            "INSERT INTO sink VALUES (1), (2) ON CONFLICT (id) DO UPDATE SET a = {value} WHERE {test} RETURNING a",
        )

    def query(self, depth):
        if depth <= 0:
            return self._fill(
                0,
                "SELECT id AS v FROM {table} ORDER BY id {limit} {lock}",
                "SELECT f(id) AS v FROM {table} WHERE id > 1 {limit} {lock}",
                "SELECT id + nextval('s') * 0 AS v FROM {table} ORDER BY id DESC {limit}",
                "SELECT v FROM f(2) AS v",
                "SELECT note::integer AS v FROM {table} {limit}",
            )
        return self._fill(
            depth - 1,
            "{query}",
            "SELECT {value} AS v",
            "SELECT {value} AS v FROM {table} WHERE {test} {limit}",
            "SELECT v FROM ({query}) AS q WHERE {test} {limit}",
            "SELECT f(v) AS v FROM ({query}) AS q {limit}",
            "SELECT max(v) AS v FROM ({query}) AS q {limit}",
            "SELECT v FROM ({query}) AS q ORDER BY v + 1 {limit}",
            "SELECT v FROM ({query}) AS q UNION ALL SELECT v FROM ({query}) AS q {limit}",
            "WITH c AS MATERIALIZED ({query}) SELECT v FROM c WHERE {test} {limit}",
            "WITH c AS MATERIALIZED ({query}) SELECT coalesce({value}, (SELECT max(v) FROM c)) AS v",
        )

    def value(self, depth):
        if depth <= 0:
            return self._fill(0, "f(1)", "f(NULL)", "nextval('s')", "(SELECT nextval('s'))", "(SELECT f(3))")
        return self._fill(
            depth - 1,
            "{value}",
            "({value} + {value})",
            "coalesce({value}, {value})",
            "nullif({value}, {value})",
            "CASE WHEN {test} THEN {value} ELSE {value} END",
            "CASE {value} WHEN 1 THEN {value} WHEN 2 THEN (SELECT id FROM job) END",
            "(SELECT v FROM ({query}) AS q LIMIT 1)",
            "cardinality(ARRAY({query}))",
        )

    def test(self, depth):
        forms = ["EXISTS (SELECT FROM nothing)", "EXISTS (SELECT FROM job)", "(SELECT f(1)) = 1"]
        if depth > 0:
            forms += [
                "EXISTS (SELECT FROM ({query}) AS q WHERE v > 0)",
                "(SELECT {value}) > 1",
                "(SELECT {test} OR {test})",
            ]
        return self._fill(depth - 1, *forms)

    def table(self, depth):
        return self.rng.choice(("job", "heap"))

    def limit(self, depth):
        return self.rng.choice(("", "", "LIMIT 0", "LIMIT 1", "LIMIT 2", "LIMIT 1 OFFSET 1"))

    def lock(self, depth):
        return self.rng.choice(("", "FOR UPDATE", "FOR UPDATE SKIP LOCKED", "FOR SHARE NOWAIT"))

    def _fill(self, depth, *forms):
        """One of the forms, in which each ``{name}`` is replaced by what the method of that name makes."""
        text = re.sub(r"\{(\w+)\}", lambda name: getattr(self, name[1])(depth), self.rng.choice(forms))
        return " ".join(text.split())
