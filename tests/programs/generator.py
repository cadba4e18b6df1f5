"""Draws the steps of a program from a seed.

A *feature* is a function in a module of `features/`. It takes the `Generator`, and returns a step or yields several:

    @feature(weight=2)
    def rename_table(g):
        return f"ALTER TABLE {g.table()} RENAME TO {g.name('t')}"

Each step runs before the next one is drawn, so `g` describes the current definitions. If a feature picks from nothing,
another feature is drawn. Results must not depend on the order of rows, the time or the name of the superuser.
"""

import importlib
import itertools
import random
from contextlib import contextmanager
from pathlib import Path

from . import catalog, values

FEATURES = {}
SMALL = 12
"""Values outside unique keys are numbered below this, so that conditions and joins find rows."""
KEEPS_DEFINITIONS = ("SELECT", "INSERT", "UPDATE", "DELETE", "MERGE", "COPY", "WITH", "BEGIN", "SAVEPOINT", "CALL")


def feature(weight, *, in_transaction=None):
    """Register a feature. With True or False, it is drawn only inside or only outside a transaction block."""

    def register(function):
        FEATURES[function] = weight, in_transaction
        return function

    return register


def load_features():
    for path in Path(__file__).with_name("features").glob("*.py"):
        importlib.import_module(f"{__package__}.features.{path.stem}")


def stress(name):
    """Make one feature as likely as all others together."""
    load_features()
    [chosen] = (function for function in FEATURES if function.__name__ == name)
    FEATURES[chosen] = sum(weight for weight, _ in FEATURES.values()), FEATURES[chosen][1]


class Unavailable(Exception):
    """The database lacks what the feature needs."""


class Generator(random.Random):
    def __init__(self, seed):
        super().__init__(seed)
        self.is_disrupted = seed % 10 == 0
        """Whether the program has restarts and dumps, each of which costs as much as hundreds of statements."""
        self.history = []
        self.savepoints = []
        self._names, self._key = itertools.count(1), SMALL
        self._relations = self._focus = self._only = None

    def steps(self, count, reference):
        """Yield about `count` steps. `reference()` returns the current session in PostgreSQL."""
        self._reference = reference
        for step in self._draw(count):
            self.history.append(step)
            yield step
            if not step.startswith(KEEPS_DEFINITIONS) or reference().is_aborted:
                self._relations = None
            if reference().is_idle:
                self.savepoints.clear()

    def _draw(self, count):
        load_features()
        features = sorted(FEATURES, key=lambda function: function.__name__)
        # Each program stresses other features, which makes rare combinations likelier.
        weights = list(itertools.accumulate(FEATURES[each][0] * self.choice([0.3, 1, 1, 3]) for each in features))
        yield from values.DEFINITIONS
        yield "CREATE SCHEMA other"
        yield "GRANT ALL ON SCHEMA public, other TO PUBLIC"
        yield "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO PUBLIC"
        while len(self.history) < count:
            [chosen] = self.choices(features, cum_weights=weights)
            if FEATURES[chosen][1] in (None, not self._reference().is_idle):
                yield from self._steps_of(chosen)
        yield "COMMIT"

    def _steps_of(self, chosen):
        try:
            steps = chosen(self)
            for step in [steps] if isinstance(steps, str) else steps:
                yield step
                if self._reference().is_aborted:
                    break
        except Unavailable:
            return
        if self._reference().is_aborted and self.savepoints:
            yield f"ROLLBACK TO {self.savepoints[-1]}"
        if self._reference().is_aborted:
            yield self.choice(["ROLLBACK", "COMMIT"])

    # ---- choices ----

    def need(self, condition):
        if not condition:
            raise Unavailable

    def pick(self, options):
        options = list(options)
        self.need(options)
        return self.choice(options)

    def some(self, options, most):
        self.need(options)
        return self.sample(options, self.randint(1, min(most, len(options))))

    def chance(self, probability):
        return self.random() < probability

    def maybe(self, text, probability=0.5):
        return text if self.chance(probability) else ""

    def name(self, prefix):
        return f"{prefix}{next(self._names)}"

    # ---- definitions ----

    def lookup(self, query):
        """Pick a row of a query on PostgreSQL's catalogs."""
        return self.pick(sorted(self._reference().connection.execute(query).fetchall()))

    def relations(self, kinds="rp"):
        if self._relations is None:
            self._relations = catalog.relations(self._reference())
        return [relation for relation in self._relations if relation.kind in kinds]

    def named(self, name):
        return self.pick(relation for relation in self.relations("rpvm") if relation.name == name)

    def table(self, kinds="rp", *, partitions=False):
        """Pick a relation. It is often the previous one, so that features meet."""
        if self._only:
            return self._only
        tables = [table for table in self.relations(kinds) if partitions or not table.parent]
        same = [table for table in tables if table.name == self._focus]
        table = self.pick(same if same and self.chance(0.65) else tables)
        self._focus = table.name
        return table

    @contextmanager
    def only(self, table):
        """Make other features use this table."""
        self._only = table
        try:
            yield
        finally:
            self._only = None

    def column(self, table, types=None):
        return self.pick(column for column in table.columns if types is None or column.type in types)

    def type(self):
        return self.choice(["integer", "text"] if self.chance(0.3) else list(values.TYPES))

    # ---- expressions ----

    def new_keys(self, count=1):
        """Return the first of `count` unused numbers."""
        self._key += count
        return self._key - count

    def number(self, column):
        """The number of a value that probably fits the column, or None for NULL."""
        if not column.is_required and self.chance(0.12):
            return None
        return self.new_keys() if column.is_unique and not column.is_partition_key else self.randrange(SMALL)

    def value(self, column):
        """An expression that probably fits the column."""
        if column.references:
            table, key = column.references
            return f"(SELECT {key} FROM {table} ORDER BY 1 LIMIT 1 OFFSET {self.randrange(3)})"
        return values.literal(column.type, self.number(column))

    def constant(self, column):
        """A literal that the column may already contain."""
        is_key = column.is_unique and not column.is_partition_key
        value = values.literal(column.type, self.randrange(self._key if is_key else SMALL))
        return f"{value}::pair" if column.type == "pair" else value

    def condition(self, table, prefix=""):
        if self.chance(0.15):
            return f"({self.condition(table, prefix)} {self.choice(['AND', 'OR'])} {self.condition(table, prefix)})"
        column = self.column(table)
        a, b = self.constant(column), self.constant(column)
        tests = [f"= {a}", f"< {a}", f">= {a}", f"<> {a}", f"IN ({a}, {b})", "IS NULL", f"IS DISTINCT FROM {a}"]
        if column.type in values.INTEGERS:
            tests += [f"% 3 = {self.randrange(3)}", f"BETWEEN {a} AND {a} + 20"]
        if column.type in ("jsonb", "integer[]", "int4range"):
            tests += [f"@> {a}::{column.type}"] * 3
        return f"{prefix}{column} {self.choice(tests)}"

    def where(self, table, probability=0.7):
        return self.maybe(f" WHERE {self.condition(table)}", probability)


def listed(items):
    return ", ".join(map(str, items))
