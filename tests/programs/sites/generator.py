"""Draws the steps of a program with DISTRIBUTED tables. runner.py describes the steps.

Each table has the key `id`, and `born`, which identifies the insert. The columns `c1`, `c2`, ... get each value once,
and each amount of the counter `n` is another power of two. `site`, `parent` and `tag` repeat their values, so that
policies, foreign keys and unique constraints have an effect.
"""

import itertools
import random
from dataclasses import dataclass, field

from .. import values

TYPES = ("text", "text", "bigint", "numeric(10,2)", "uuid", "date", "jsonb", "bytea", "integer[]", "pair")
KEYS, TAGS = 5, 6


@dataclass
class Table:
    """`shape` is "owned" by a site, the "child" of such a table, or "shared" by all nodes."""

    name: str
    shape: str
    policy: str
    has_counter: bool
    has_quarantine: bool
    parent: Table | None = None
    types: dict = field(default_factory=dict)
    granted: list | None = None
    """The only columns that confined sites may update."""
    missing_key: str = ""
    """A foreign key that a migration can add."""


class Generator(random.Random):
    """`state` is the runner. It tells which rows and columns a node has, and which nodes are away."""

    def __init__(self, seed, layout, state):
        super().__init__(seed)
        self._layout, self._state, self._tables = layout, state, []
        self._numbers, self._amounts = itertools.count(100), (2**power for power in itertools.count())
        self._names = itertools.count(1)
        self._has_restarts = seed % 4 == 0

    def steps(self, count):
        weights = {
            self.insert: 12,
            self.update: 24,
            self.delete: 4,
            self.reassign: 4,
            self.exchange: 24,
            self.evict: 3,
            self.reload: 1,
            self.resolve: 3,
            self.migrate: 3,
            self.disconnect: 2,
            self.settle: 0.5,
            self.restart: 1.5 * self._has_restarts,
        }
        # Each program omits some features and stresses others. The model is strictest about rows with a plain history.
        for feature in list(weights)[2:]:
            weights[feature] *= self.choice([0.5, 1, 2] if feature == self.exchange else [0, 1, 1, 2])
        yield from self._definitions()
        while len(self._state.steps) < count:
            [feature] = self.choices(list(weights), list(weights.values()))
            yield from feature()
        yield from self.settle()

    def _chance(self, probability):
        return self.random() < probability

    # ---- definitions ----

    def _definitions(self):
        default = self.choice([None, "newest", "newest_column"])
        if default:
            yield "0: SET exdbsql.default_table_kind = distributed"
            yield f"0: SET exdbsql.default_on_conflict = {default}"
            yield "0: SET exdbsql.default_on_error = quarantine"
        for shape in self.choice([["shared"], ["owned"], ["owned", "child"], ["owned", "child", "shared"]]):
            policy = self.choice(["newest", "newest_column", "newest_column"])
            name, parent = f"t{len(self._tables) + 1}", self._tables[0] if shape == "child" else None
            table = Table(name, shape, policy, self._chance(0.3), shape != "shared" or self._chance(0.8), parent)
            self._tables.append(table)
            yield self._create(table, default)
            yield from self._confine(table)
        for table in self._tables:
            for _ in range(3):
                yield from self.insert(0, table)
        yield f"0: SCATTER ALL TO {listed(self._layout.nodes[1:])}"

    def _create(self, table, default):
        table.types = {f"c{next(self._names)}": self.choice(TYPES) for _ in range(3)}
        columns = ["id integer PRIMARY KEY", "born integer", *map(" ".join, table.types.items())]
        columns += ["tag integer" + " UNIQUE" * (table.has_quarantine and self._chance(0.3))]
        columns += ["site text NOT NULL"] * (table.shape == "owned") + ["n numeric NOT NULL"] * table.has_counter
        if table.parent:
            references = f"REFERENCES {table.parent.name}{self.choice(['', ' ON DELETE CASCADE'])}"
            table.missing_key = references if self._chance(0.3) else ""
            columns += [f"parent integer NOT NULL {'' if table.missing_key else references}".strip()]
        options = [f"on_conflict = '{table.policy}'"] * (table.policy != default)
        if table.has_quarantine != bool(default):
            options += [f"on_error = '{'quarantine' if table.has_quarantine else 'abort'}'"]
        options += ["counters = 'n'"] * table.has_counter
        options += [f"storage = {self.choice(['memory', 'disk'])}"] * self._chance(0.3)
        parameters = f" WITH ({', '.join(options)})" if options else ""
        return f"0: CREATE {'' if default else 'DISTRIBUTED '}TABLE {table.name} ({', '.join(columns)}){parameters}"

    def _confine(self, table):
        name = table.name
        if table.policy == "newest_column" and table.has_quarantine and self._chance(0.5):
            table.granted = [*list(table.types)[:2], *["n"] * table.has_counter]
            others = "" if table.shape == "shared" else ", INSERT, DELETE"
            yield f"0: GRANT SELECT, UPDATE ({', '.join(table.granted)}){others} ON {name} TO sites"
        else:
            yield f"0: GRANT ALL ON {name} TO sites"
        if table.shape != "shared":
            condition = "site = current_user"
            if table.parent:
                condition = f"EXISTS (SELECT FROM {table.parent.name} p WHERE p.id = parent)"
            yield f"0: ALTER TABLE {name} ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON {name} USING ({condition})"

    def migrate(self):
        table = self.choice(self._tables)
        alter, (first, second) = f"0: ALTER TABLE {table.name}", self.sample(list(table.types), 2)
        if self._chance(0.5) and not self._state.detached:
            yield from self.disconnect()
        kind = self.choice(
            ["column", "storage", "policy", *["column", "check", "unique", "key"] * table.has_quarantine]
        )
        if kind == "column":
            column = f"c{next(self._names)}"
            table.types[column] = self.choice(TYPES)
            default = f" DEFAULT {self._value(table, column)}" * self._chance(0.3)
            yield f"{alter} ADD {column} {table.types[column]}{default}"
            yield f"0: UPDATE {table.name} SET {column} = {self._value(table, column)} WHERE {column} IS NULL"
            if table.has_quarantine and self._chance(0.6):
                yield f"{alter} ALTER {column} SET NOT NULL"
        elif kind == "storage":
            yield f"{alter} SET (storage = {self.choice(['memory', 'disk'])})"
        elif kind == "check" and not table.granted and self._chance(0.5):
            yield f"{alter} ADD CHECK ({first} IS NOT NULL OR {second} IS NOT NULL)"
        elif kind == "check":
            yield f"{alter} ADD CHECK (tag <> {self.randrange(TAGS)})"
        elif kind == "unique":
            yield f"{alter} ADD UNIQUE (tag)"
        elif table.missing_key:
            yield f"{alter} ADD FOREIGN KEY (parent) {table.missing_key}"
        elif table.policy == "newest":
            table.policy = "newest_column"
            yield f"{alter} SET (on_conflict = 'newest_column')"

    # ---- writes ----

    def _value(self, table, column):
        return values.literal(table.types[column], next(self._numbers))

    def _running(self, nodes):
        return [node for node in nodes if node not in self._state.stopped]

    def _place(self, nodes=None):
        layout = self._layout
        return self.choice(self._running(nodes or [*layout.nodes, *layout.confined, 0])), self.choice(self._tables)

    def _key(self, node, table):
        """Most steps concern a few rows, so that they clash."""
        keys = sorted(self._state.rows(node)[table.name]) or [0]
        return self.choice(keys[:3] if self._chance(0.7) else keys)

    def _columns(self, node, table):
        return [column for column in table.types if column in self._state.columns(node)[table.name]]

    def _site(self, node):
        is_own = node in self._layout.confined and self._chance(0.95)
        return f"'site_{node if is_own else self.choice(self._layout.confined)}'"

    def insert(self, node=None, table=None, key=None):
        if table is None:
            node, table = self._place()
            if node in self._layout.confined and table.granted and table.shape == "shared" and self._chance(0.9):
                return
        if key is None:
            free = sorted(set(range(KEYS)) - set(self._state.rows(node)[table.name]))
            key = self.choice(free) if free and self._chance(0.5) else next(self._numbers)
        row = {"id": key, "born": next(self._numbers)}
        row |= {column: self._value(table, column) for column in self._columns(node, table)}
        if self._chance(0.3):
            row["tag"] = self.randrange(TAGS)
        if table.shape == "owned":
            row["site"] = self._site(node)
        if table.parent:
            row["parent"] = self._key(node, table.parent)
        if table.has_counter:
            row["n"] = next(self._amounts)
        yield f"{node}: INSERT INTO {table.name} ({', '.join(row)}) VALUES ({', '.join(map(str, row.values()))})"

    def update(self):
        node, table = self._place()
        columns = allowed = self._columns(node, table)
        if node in self._layout.confined and table.granted and self._chance(0.9):
            allowed = [column for column in columns if column in table.granted]
        changes = {column: self._value(table, column) for column in self.sample(allowed, self.choice([1, 1, 2]))}
        if allowed is columns and self._chance(0.15):
            changes["tag"] = self.randrange(TAGS)
        if table.has_counter and self._chance(0.6):
            changes = (changes if self._chance(0.3) else {}) | {"n": f"n + {next(self._amounts)}"}
        if self._chance(0.4):  # An ORM writes the values that it has read.
            changes = {column: f"{column}::text::{table.types[column]}" for column in columns} | changes
        condition = f"id % 2 = {self.randrange(2)}" if self._chance(0.1) else f"id = {self._key(node, table)}"
        assignments = ", ".join(f"{column} = {value}" for column, value in changes.items())
        yield f"{node}: UPDATE {table.name} SET {assignments} WHERE {condition}"

    def delete(self):
        node, table = self._place()
        key = self._key(node, table)
        yield f"{node}: DELETE FROM {table.name} WHERE id = {key}"
        if self._chance(0.3):
            yield from self.insert(node, table, key)

    def reassign(self):
        node, table = self._place([*self._layout.voters, self._layout.sites[0]])
        if table.shape != "shared":
            column, value = ("parent", self._key(node, table.parent)) if table.parent else ("site", self._site(node))
            condition = f"id = {self._key(node, table)} AND {column} <> {value}"
            yield f"{node}: UPDATE {table.name} SET {column} = {value} WHERE {condition}"

    # ---- exchanges ----

    def _connected(self, nodes):
        return [node for node in self._running(nodes) if node not in self._state.detached]

    def _some_tables(self):
        return self.choice(self._tables).name if self._chance(0.15) else "ALL"

    def _exchange(self):
        """Return a node and its statement. A site sends to all voters, or to one."""
        voters = self._layout.voters
        node = self.choice(self._connected(self._layout.nodes if len(voters) > 1 else self._layout.sites))
        peers = [voter for voter in voters if voter != node]
        if self._chance(0.4):
            peers = [self.choice(peers)]
        if self._chance(0.2):
            node, peers = peers[0], [node]
        return node, self.choice(["SCATTER {} TO {}", "GATHER {} FROM {}"]).format(self._some_tables(), listed(peers))

    def exchange(self):
        yield "{}: {}".format(*self._exchange())

    def evict(self):
        node, table = self._place(self._connected(self._layout.sites))
        condition = self.choice([f"id = {self._key(node, table)}", f"id % 2 = {self.randrange(2)}"])
        cascade = self.choice(["", " CASCADE"])
        if any(one.has_counter for one in self._tables if one is table or (cascade and one.parent)):
            return  # Rows with counters cannot be evicted.
        yield f"{node}: EVICT {table.name} WHERE ({condition}) RECEIVED BY {listed(self._layout.voters)}{cascade}"

    def reload(self):
        node = self.choice(self._connected(self._layout.sites))
        yield f"{node}: GATHER {self._some_tables()} FROM {self.choice(self._layout.voters)} RELOAD"

    def resolve(self):
        if nodes := [node for node in self._connected(self._layout.nodes) if self._state.quarantine(node)]:
            node = self.choice(nodes)
            entry = self.choice(self._state.quarantine(node))
            tables = self.choice(["ALL", f"{entry['relname']} WHERE id = {entry['key']['id']}"])
            action = self.choice(["RETRY", "ACCEPT", "DISCARD"] if node in self._layout.voters else ["RETRY"])
            yield f"{node}: QUARANTINE {action} {tables}"

    def settle(self):
        yield f"\\settle {self.choice(['ACCEPT', 'DISCARD'])}"

    # ---- faults ----

    def disconnect(self):
        """At most two sites are away."""
        site, state = self.choice(self._layout.sites), self._state
        if site in state.stopped | state.detached:
            yield f"\\return {site}"
        elif len(state.stopped | state.detached) < 2:
            yield f"\\{'stop' if self._has_restarts and self._chance(0.5) else 'detach'} {site}"

    def restart(self):
        if self._chance(0.5):
            yield f"\\{self.choice(['restart', 'kill'])} {self.choice(self._layout.nodes)}"
        else:
            node, statement = self._exchange()
            victim = self.choice([node, int(statement.split()[-1])])
            yield f"\\interrupt {victim} {self.choice([2, 5, 10, 20, 40])} {node}: {statement}"


def listed(nodes):
    return ", ".join(map(str, nodes))
