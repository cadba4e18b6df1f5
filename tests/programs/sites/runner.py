r"""Runs a program on a chain, and tells the model what each step has done.

A step is one line. It is `N: SQL`, a statement for node N, or one of these commands:

    \detach N               site N leaves the cluster, and goes on working
    \stop N                 site N stops
    \return N               it starts or attaches again
    \restart N              stop node N and start it again
    \kill N                 the same with SIGKILL
    \interrupt N MS M: SQL  kill node N some milliseconds after node M has got an exchange, and start it again
    \settle ACTION          bring all sites back, exchange until nothing changes, and check all rows. The entries of
                            quarantines get this ACTION first, and DISCARD if that does not end them.

Any subsequence of a program is a program. A step is skipped if it needs a node that is away.
"""

import itertools
import json
import re
import time
from collections import Counter, defaultdict
from contextlib import closing, suppress
from dataclasses import dataclass

import psycopg

from exdbsql.daemon.local_cluster import NodeError

from .. import values
from ..sessions import TIMEOUT_S, Failure, Session
from .chain import Chain, Layout
from .generator import Generator, listed
from .model import Model

ROUNDS = 12
"""Rounds of exchanges in which the nodes must come to rest, and decisions with which all quarantines must be empty."""
DDL = ("0: SET", "0: CREATE", "0: GRANT", "0: ALTER")
TRANSIENT = ("55000", "57P03", "40001")
"""A busy machine can cost a node its links or its quorum for a moment."""
WRITES = ("INSERT", "UPDATE", "DELETE")
EXCHANGES = ("SCATTER", "GATHER", "EVICT", "QUARANTINE")
DEFINITIONS = """SELECT c.relname, a.attname, has_column_privilege('sites', c.oid, a.attnum, 'UPDATE')
FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid WHERE c.relname ~ '^t[0-9]+$' AND a.attnum > 0"""
GROUPS = """SELECT conrelid::regclass::text, array_agg(attname)::text FROM pg_constraint c
JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey) WHERE contype <> 'p' GROUP BY c.oid, conrelid"""


@dataclass
class Rules:
    """The definition of a table on one node."""

    columns: set
    updatable: set
    groups: list
    is_by_column: bool


class Runner:
    """Runs one program in a new database. `steps` has the steps that have begun."""

    def __init__(self, chain, layout, database, counts):
        self._chain, self._layout, self._database, self._counts = chain, layout, database, counts
        self.steps, self.stopped, self.detached = [], set(), set()
        self._model, self._sessions, self._rules, self._rows = Model(), {}, {}, {}
        self._evicted = defaultdict(list)
        self._marks, self._has_new_definitions = itertools.count(), False

    def run(self, steps):
        """Return the first Failure, or None."""
        try:
            try:
                self._administer(f"CREATE DATABASE {self._database}")
                self._statement(0, values.DEFINITIONS[-1])
                for step in steps:
                    self._step(step)
            except (psycopg.OperationalError, NodeError) as error:
                raise Failure("a node is unavailable", str(error)) from error
            finally:
                self._chain.check()  # The log explains a failure best.
        except Failure as failure:
            return failure
        finally:
            for session in self._sessions.values():
                session.close()
        return None

    def clean_up(self):
        self._administer(f"DROP DATABASE {self._database} WITH (FORCE)")

    def _administer(self, statement, node=0):
        with closing(Session(self._chain.url(node))) as admin:
            admin.require(statement)

    # ---- what a node has ----

    def _session(self, node):
        if node not in self._sessions:
            self._sessions[node] = Session(f"postgresql://exdb@{self._chain.address(node)}/{self._database}")
        return self._sessions[node]

    def _disconnect(self, node):
        if session := self._sessions.pop(node, None):
            session.close()

    def _texts(self, node, query):
        return [[value and value.decode() for value in row] for row in self._session(node).require(query)]

    def _objects(self, node, view):
        return [json.loads(text) for (text,) in self._texts(node, f"SELECT to_jsonb(v) FROM {view} v")]

    def _tables(self, node):
        self._await_definitions()
        if node not in self._rules:
            tables = self._rules[node] = {}
            for table, column, is_granted in self._texts(node, DEFINITIONS):
                if table not in tables:
                    [(_, definition)] = self._texts(node, f"SHOW CREATE TABLE {table}")
                    tables[table] = Rules(set(), set(), [], "newest_column" in definition)
                tables[table].columns.add(column)
                if is_granted == "t" or node not in self._layout.confined:
                    tables[table].updatable.add(column)
            for table, columns in self._texts(node, GROUPS):
                tables[table].groups.append(set(columns.strip("{}").split(",")))
        return self._rules[node]

    def columns(self, node):
        return {table: rules.columns for table, rules in self._tables(node).items()}

    def _read(self, node):
        tables = {table: {} for table in self._tables(node)}
        query = " UNION ALL ".join(f"SELECT '{table}', to_jsonb({table}) FROM {table}" for table in tables)
        for table, text in self._texts(node, query) if tables else ():
            row = json.loads(text)
            if tables[table].setdefault(row["id"], row) is not row:
                raise Failure("a key has two rows", f"node {node}, {table}: {row}")
        return tables

    def rows(self, node):
        """The rows of each table, by key."""
        self._await_definitions()
        if node not in self._rows:
            self._rows[node] = self._read(node)
        return self._rows[node]

    def quarantine(self, node):
        return self._objects(node, "(SELECT relname, key, node, action, row_data, reason FROM exdb_quarantine)")

    # ---- steps ----

    def _step(self, step):
        self.steps.append(step)
        if not step.startswith(DDL):
            self._await_definitions()
        if step.startswith("\\"):
            command, _, argument = step[1:].partition(" ")
            self._counts[f"\\{command}"] += 1
            getattr(self, f"_do_{command}")(argument)
        else:
            node, _, statement = step.partition(": ")
            if self._is_possible(int(node), statement):
                self._counts["statements"] += 1
                self._counts["succeeded"] += self._statement(int(node), statement)

    def _is_possible(self, node, statement):
        if not statement.startswith(EXCHANGES):
            return node not in self.stopped
        return not {node, *_peers(statement)} & (self.stopped | self.detached)

    def _statement(self, node, statement):
        """Return whether it has succeeded."""
        if statement.startswith(WRITES):
            return self._write(node, statement)
        if statement.startswith(EXCHANGES):
            return self._exchange(node, statement)
        has_succeeded = self._execute(node, statement, "23", "42")
        self._has_new_definitions = True
        return has_succeeded

    def _execute(self, node, statement, *allowed):
        """Return whether it has succeeded. The SQLSTATE of an error must begin with one of `allowed`."""
        outcome = self._session(node).run(statement)
        if outcome.sqlstate and not outcome.sqlstate.startswith(allowed):
            raise Failure(f"{outcome.sqlstate} in {statement.split()[0]}", f"{node}: {statement}\n{outcome.message}")
        return not outcome.sqlstate

    def _write(self, node, statement):
        before = self.rows(node)
        has_succeeded = self._execute(node, statement, "23", "42")
        del self._rows[node]
        for table, rows in self.rows(node).items():
            for key in rows.keys() | before[table].keys():
                if (old := before[table].get(key)) != (new := rows.get(key)):
                    self._counts["written rows"] += 1
                    self._model.note_write(f"{node}: {statement}", table, key, old, new, self._tables(node)[table])
        return has_succeeded

    def _exchange(self, node, statement):
        verb, action, *_ = statement.split()
        rows = self.rows(node) if verb == "EVICT" else {}
        entries = self.quarantine(node) if action in ("ACCEPT", "DISCARD") else []
        # A reload fails if its source lags, or lacks a row that is still referenced here.
        allowed = ["42P01", *["40001", "23503"] * statement.endswith("RELOAD")]
        if not (has_succeeded := self._execute(node, statement, *allowed, *TRANSIENT)):
            self._counts["repeated exchanges"] += 1
            self._await_links()
            has_succeeded = self._execute(node, statement, *allowed)
        for receiver in _peers(statement) if verb == "SCATTER" else [node]:
            self._rows.pop(receiver, None)
        for table, before in rows.items():
            self._evicted[node] += [row for key, row in before.items() if key not in self.rows(node)[table]]
        remaining = self.quarantine(node) if entries else []
        for entry in entries:
            if entry not in remaining:
                self._counts[f"entries ended by {action}"] += 1
                self._model.note_decision(entry, action)
        return has_succeeded

    def _await_definitions(self):
        """Wait until the connected nodes have applied all DDL. Nothing else waits for a confined site."""
        if not self._has_new_definitions:
            return
        self._has_new_definitions = False
        mark = str(next(self._marks))
        self._until(lambda: self._execute(0, f"COMMENT ON SCHEMA public IS '{mark}'", "57P03", "40", "25006"))
        query = "SELECT obj_description('public'::regnamespace, 'pg_namespace')"
        for node in set(self._layout.nodes) - self.stopped - self.detached:
            self._until(lambda node=node: self._texts(node, query) == [[mark]])
        self._rules.clear()
        self._rows.clear()

    def _until(self, condition):
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            with suppress(psycopg.OperationalError):  # The node lacks the database.
                if condition():
                    return
            if time.monotonic() > deadline:
                raise Failure("a node does not catch up")
            time.sleep(0.02)

    # ---- nodes that are away ----

    def _do_detach(self, number):
        if (node := int(number)) not in self.stopped | self.detached:
            self._execute(node, "ALTER CLUSTER DETACH")
            self.detached.add(node)

    def _do_stop(self, number, kill=False):
        if (node := int(number)) not in self.stopped:
            if kill:
                self._chain.kill(node)
            elif code := self._chain.terminate(node):
                raise Failure(f"a node exited with code {code}", self._chain.log(node))
            self._disconnect(node)
            self.stopped.add(node)

    def _do_return(self, number):
        if (node := int(number)) in self.stopped:
            self._chain.start(node)
            self._chain.wait_ready(node)
            self.stopped.remove(node)
        elif node in self.detached:
            self._disconnect(node)
            self._administer("ALTER CLUSTER ATTACH", node)
            self.detached.remove(node)
        self._has_new_definitions = True
        self._await_definitions()
        self._await_links()

    def _await_links(self):
        present = set(self._layout.nodes) - self.stopped - self.detached
        for node in present:
            peers = present if node in self._layout.voters else set(self._layout.voters)
            self._until(lambda node=node, peers=peers: peers <= self._linked(node))
            self._chain.wait_ready(node)

    def _linked(self, node):
        return {int(peer) for peer, _, _, state, _ in self._texts(node, "SHOW NODES") if state.startswith("active")}

    def _do_restart(self, number, kill=False):
        if (node := int(number)) not in self.stopped | self.detached:
            before = self.rows(node), self.quarantine(node)
            self._do_stop(node, kill)
            self._do_return(node)
            if before != (after := (self.rows(node), self.quarantine(node))):
                raise Failure("a restart changes rows", f"node {node}\nbefore: {before}\nafter:  {after}")

    def _do_kill(self, number):
        self._do_restart(number, kill=True)

    def _do_interrupt(self, argument):
        victim, delay_ms, node, statement = re.fullmatch(r"(\d+) (\d+) (\d+): (.*)", argument).groups()
        if self._is_possible(int(node), statement):
            session = self._session(int(node))
            session.start(statement)
            time.sleep(int(delay_ms) / 1000)
            self._do_stop(victim, kill=True)
            if victim != node and (outcome := session.finish()).sqlstate.startswith("XX"):
                raise Failure("internal error", f"{statement}\n{outcome.message}")
            self._do_return(victim)

    # ---- the end ----

    def _do_settle(self, action):
        for node in sorted(self.stopped | self.detached):
            self._do_return(node)
        if not self._tables(0):
            return
        for attempt in range(ROUNDS):
            self._come_to_rest()
            if not (held := {node: entries for node in self._layout.nodes if (entries := self.quarantine(node))}):
                break
            self._exchange(min(held), f"QUARANTINE {'DISCARD' if attempt else action} ALL")
        else:
            raise Failure("a quarantine does not end", f"by node: {held}")
        for node in self._layout.nodes[1:]:
            self._compare(node)
            if self._evicted.pop(node, None):
                self._exchange(node, "GATHER ALL FROM 0 RELOAD")
                self._compare(node)
        for node in self._layout.nodes:
            for entry in self._objects(node, "exdb_conflicts") + self._chain.saved_conflicts(node, self._database):
                if entry["key"]:  # The discarded delete of a missing row has none.
                    self._model.note_conflict(entry)
        self._model.check(self.rows(0))

    def _come_to_rest(self):
        layout, earlier = self._layout, None
        for _ in range(ROUNDS):
            for site in layout.sites:
                self._exchange(site, f"SCATTER ALL TO {listed(layout.voters)}")
            for node in layout.nodes:
                if peers := [voter for voter in layout.voters if voter != node]:
                    self._exchange(node, f"GATHER ALL FROM {listed(peers)}")
            state = [(self.rows(node), self.quarantine(node)) for node in layout.nodes]
            if any(state[voter][1] for voter in layout.voters):  # The voters differ, and sites follow them by turns.
                del state[layout.confined[0] :]
            if state == earlier:
                return
            earlier = state
        raise Failure("the exchanges do not come to rest")

    def _compare(self, node):
        """A node must have the rows of node 0 that it may see, except the versions that it has evicted."""
        expected = self.rows(0)
        if node in self._layout.confined:
            self._execute(0, f"SET ROLE site_{node}")
            expected = self._read(0)
            self._execute(0, "RESET ROLE")
        for table, rows in self.rows(node).items():
            for key in sorted(rows.keys() | expected[table].keys()):
                row, wanted = rows.get(key), expected[table].get(key)
                if row == wanted or (row is None and any(_is_part(one, wanted) for one in self._evicted[node])):
                    continue
                kind = "lacks a row" if row is None else "has a surplus row" if wanted is None else "has another row"
                role = (
                    "voter"
                    if node in self._layout.voters
                    else "confined site"
                    if node in self._layout.confined
                    else "site"
                )
                detail = f"row {key} of {table}\nnode {node}: {row}\nnode 0: {self.rows(0)[table].get(key)}"
                raise Failure(f"a {role} {kind}", detail)


def _peers(statement):
    named = re.search(r"(?:TO|FROM|BY) ([\d, ]+)", statement)
    return list(map(int, named[1].split(","))) if named else []


def _is_part(earlier, row):
    """Whether a row differs from an earlier one only by added columns."""
    return earlier.items() <= row.items()


class Accounting:
    """Runs programs on a chain. `generate` and `replay` return the steps that ran, and the Failure or None."""

    def __init__(self, target, switch=None):
        self._layout, self._switch, self._chain = Layout(target), switch, None
        self._databases = (f"program{number}" for number in itertools.count())
        self.counts = Counter()

    def generate(self, seed, length):
        return self._run(lambda runner: Generator(seed, self._layout, runner).steps(length), self.counts)

    def replay(self, steps):
        if not (steps and steps[-1].startswith("\\settle")):
            steps = [*steps, "\\settle DISCARD"]
        return self._run(lambda _: steps, Counter())

    def _run(self, steps_of, counts):
        if self._chain is None:
            self._chain = Chain.configure(self._layout, self._switch)
            self._chain.__enter__()
        runner = Runner(self._chain, self._layout, next(self._databases), counts)
        failure = runner.run(steps_of(runner))
        if runner.stopped or runner.detached or (failure and failure.kind.startswith(("a node", "no answer"))):
            self.close()
        else:
            runner.clean_up()
        return runner.steps, failure

    def close(self):
        if self._chain is not None:
            self._chain.close()
            self._chain = None
