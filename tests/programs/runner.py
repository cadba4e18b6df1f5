r"""Runs each step on PostgreSQL and on exdbsql, and compares the outcomes.

A step is one line. It is a statement for the current session, or one of these commands:

    \session N      continue in session N, which is on node N of a cluster
    \snapshot N     begin a REPEATABLE READ transaction on a further connection to node N
    \old QUERY      run a query in that transaction
    \beside DDL; SQL run the DDL in a transaction on the next node, and commit it while the statement waits for it
    \move T PLACE   set the `storage` of a table, which PostgreSQL lacks
    \counters COLS  create the DISTRIBUTED table `stock` with the counters n and m; PostgreSQL gets an ordinary table
    \everywhere SQL change `stock` on each node before any exchange, and as often in PostgreSQL
    \restart N...   stop these nodes and start them again; all sessions end
    \kill N...      the same with SIGKILL
    \dump TOOL      continue on a restored dump of `exdbsql` or `pg_dump`; all sessions end
    \template N     continue in a copy that node N makes with CREATE DATABASE ... TEMPLATE; all sessions end
    \configure SQL  change stored settings, and compare them in new sessions; `Server.filled` replaces :own and :database

Any subsequence of a program is a program. A command is skipped if it would wait for the open transaction.
"""

import re
import time
from collections import Counter
from contextlib import closing
from itertools import chain

import psycopg

from exdbsql.daemon.local_cluster import NodeError

from .generator import Generator
from .known import Difference, explain
from .servers import OWN_SETTINGS
from .sessions import Failure, Session

STORED = """SELECT oid::regclass::text FROM pg_class
WHERE oid >= 16384 AND relkind = ANY (%s::"char"[]) AND relpersistence <> 't' AND relispopulated ORDER BY oid"""
SETTINGS = (*OWN_SETTINGS, "statement_timeout", "search_path", "DateStyle", "default_transaction_isolation")
IN_FORCE = f"SELECT current_setting(name, true), n FROM unnest(ARRAY{list(SETTINGS)}) WITH ORDINALITY AS s (name, n)"
CONFIGURED = """SELECT setrole = 0, setdatabase = 0, replace(setting, ':own', '')
FROM pg_db_role_setting, unnest(setconfig) AS setting
WHERE setrole = ':own'::regrole OR setting LIKE ':own.%'
   OR setdatabase = (SELECT oid FROM pg_database WHERE datname = current_database())"""


class Diverged(Exception):
    """A known difference has left the two databases in different states, so the program ends."""


class Runner:
    """Runs one program. `steps` has the steps that have begun."""

    def __init__(self, postgresql, target, counts):
        self._postgresql, self._target, self._counts = postgresql, target, counts
        self.steps = []
        self._sessions = {}
        self._current, self._is_configured = 0, False
        self._checked, self._named = {}, set()
        self._old_outcomes = {}

    def run(self, steps):
        """Return the first Failure, or None."""
        try:
            try:
                self._postgresql.empty()
                self._target.empty()
                for step in steps:
                    self._step(step)
                self._disconnect()
                self._compare_tables()
            except Diverged:
                self._counts["programs that a known difference ended"] += 1
            except (psycopg.OperationalError, NodeError) as error:
                raise Failure("a node is unavailable", str(error)) from error
            finally:
                self._disconnect()
                self._target.nodes.check()  # The log explains a failure best.
        except Failure as failure:
            if not failure.kind.startswith("difference"):
                self._target.close()
            return failure
        return None

    def reference(self):
        return self._session("main", self._current, self._postgresql)

    def _session(self, purpose, number, server):
        key = purpose, number, server
        if key not in self._sessions:
            self._sessions[key] = Session(server.url(number))
            if server is self._target:
                self._sessions[key].require("SET read_consistency = linearizable")
        return self._sessions[key]

    def _pair(self, purpose, number):
        return [self._session(purpose, number, server) for server in (self._postgresql, self._target)]

    def _disconnect(self, purpose=None):
        for key in [key for key in self._sessions if purpose in (None, key[0])]:
            self._sessions.pop(key).close()

    def _step(self, step):
        self.steps.append(step)
        if not step.startswith("\\"):
            self._statement(step)
            return
        command, _, argument = step[1:].partition(" ")
        if self.reference().is_idle or command in ("restart", "kill"):
            self._counts[f"\\{command}"] += 1
            getattr(self, f"_do_{command}")(argument)

    def _statement(self, step):
        pair = reference, tested = self._pair("main", self._current)
        if not reference.is_aborted:  # PostgreSQL's plan for `NEW.c := '1'` would outlive a change of the type of c.
            reference.require("DISCARD PLANS")
        expected, actual = reference.run(step), tested.run(step)
        self._counts["statements"] += 1
        self._counts["succeeded"] += not actual.sqlstate
        if not self._agree(step, expected, actual) and not (expected.sqlstate and actual.sqlstate):
            if reference.is_idle:
                raise Diverged
            for session in pair:
                session.run("SELECT 1 / 0")  # Both transactions must now undo the statement.
        self._named.update(re.findall(r"[\w.]+", step))
        if reference.is_idle and not step.startswith(("SELECT", "SET", "RESET")):
            self._compare_tables(everything=False)

    def _agree(self, statement, expected, actual, place="", earlier=None):
        """Whether the outcomes are equal. Raises Failure unless their difference is known."""
        detail = statement + place
        if actual.sqlstate.startswith("XX"):
            raise Failure("internal error", f"{detail}\n{actual.message}")
        if expected == actual:
            return True
        tested = self._session("main", self._current, self._target)
        if known := explain(Difference(statement, expected, actual, self.steps, earlier, tested, self.reference())):
            self._counts[f"known difference: {known}"] += 1
            return False
        kind = (
            f"difference in {statement.split()[0]}: {actual.sqlstate or 'result'} for {expected.sqlstate or 'result'}"
        )
        raise Failure(kind, f"{detail}\nPostgreSQL: {expected.beside(actual)}\nexdbsql:    {actual.beside(expected)}")

    def _stored(self, kinds):
        connection = self._session("check", 0, self._postgresql).connection
        return [name for (name,) in connection.execute(STORED, [list(kinds)], prepare=True)]

    def _compare_tables(self, everything=True):
        """Compare on each node all tables, or those that the transaction has named or has changed in PostgreSQL."""
        for table in self._stored("rm"):
            query = f"TABLE {table}"
            expected = self._session("check", 0, self._postgresql).run(query)
            if everything or table in self._named or expected != self._checked.get(table):
                self._checked[table] = expected
                if table == "stock":
                    self._exchange()
                for node in range(self._target.size):
                    actual = self._session("check", node, self._target).run(query)
                    if not self._agree(query, expected, actual, f" on node {node}"):
                        raise Diverged
        self._named.clear()

    def _exchange(self):
        """Other nodes compute a counter from its hidden totals, so this makes errors in them visible."""
        if self._target.size > 1:
            sessions = [self._session("check", node, self._target) for node in range(self._target.size)]
            for session in sessions:
                session.require("SELECT FROM pg_class LIMIT 1")  # Each node must have applied the last ALTER TABLE.
            sessions[0].require("GATHER stock FROM 1, 2")
            sessions[0].require("SCATTER stock TO 1, 2")

    def _do_counters(self, columns):
        reference, tested = self._pair("check", 0)
        reference.require(f"CREATE TABLE IF NOT EXISTS stock ({columns})")
        tested.require(f"CREATE DISTRIBUTED TABLE IF NOT EXISTS stock ({columns}) WITH (counters = 'n, m')")

    def _do_everywhere(self, statement):
        for node in range(self._target.size):
            if not self._agree(statement, *(session.run(statement) for session in self._pair("check", node))):
                raise Diverged
        self._named.add("stock")
        self._compare_tables(everything=False)

    def _do_session(self, number):
        self._current = int(number)

    def _do_snapshot(self, number):
        self._disconnect("old")
        self._old_outcomes = {}
        for session in self._pair("old", int(number)):
            session.require("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pg_namespace; SAVEPOINT old")

    def _do_old(self, query):
        if pair := [session for key, session in self._sessions.items() if key[0] == "old"]:
            expected, actual = (session.run(query) for session in pair)
            for session in pair:
                session.require("ROLLBACK TO old")  # This releases the table locks, for which DDL would wait.
            self._agree(f"\\old {query}", expected, actual, earlier=self._old_outcomes.setdefault(query, expected))

    def _do_beside(self, argument):
        ddl, statement = argument.split("; ", 1)
        others, outcomes = self._pair("beside", (self._current + 1) % 3), []
        agrees = self._agree(ddl, *(other.run(f"BEGIN; {ddl}") for other in others))
        if not agrees or others[0].is_aborted:
            for other in others:
                other.require("ROLLBACK")
            return
        for other, session, watcher in zip(
            others, self._pair("main", self._current), self._pair("check", self._current), strict=True
        ):
            session.start(statement)
            while not (session.has_answer() or watcher.require("SELECT 1 FROM pg_locks WHERE NOT granted")):
                time.sleep(0.005)
            other.require("COMMIT")
            outcomes.append(session.finish())
        if not self._agree(statement, *outcomes):
            raise Diverged
        self._compare_tables()

    def _do_move(self, argument):
        table, place = argument.split()
        if table in self._stored("r"):
            self._session("check", 0, self._target).require(f"ALTER TABLE {table} SET (storage = {place})")

    def _do_restart(self, numbers, kill=False):
        self._target.restart(map(int, numbers.split()), kill=kill)
        self._resume()

    def _do_kill(self, numbers):
        self._do_restart(numbers, kill=True)

    def _do_dump(self, tool):
        self._disconnect()
        for view in self._stored("m"):  # A restore refreshes them.
            self._statement(f"REFRESH MATERIALIZED VIEW {view}")
        self._disconnect()
        self._target.dump_and_restore(tool)
        self._postgresql.reset_settings()  # The dump of a database has none.
        self._resume()

    def _do_template(self, number):
        self._disconnect()
        for server in self._postgresql, self._target:
            server.copy(int(number))
        self._resume()

    def _do_configure(self, script):
        outcomes = []
        for server in self._postgresql, self._target:
            with closing(Session(server.url(self._current))) as session:
                outcomes.append(session.run(server.filled(f"{server.configuring} {script}")))
        if not self._agree(script, *outcomes):
            raise Diverged
        self._is_configured = True
        self._compare_settings()

    def _compare_settings(self):
        for node in range(self._target.size) if self._is_configured else ():
            outcomes = []
            for server in self._postgresql, self._target:
                with closing(Session(server.login(node))) as session:
                    outcomes.append([session.run(server.filled(query)) for query in (IN_FORCE, CONFIGURED)])
            for query, *pair in zip((IN_FORCE, CONFIGURED), *outcomes, strict=True):
                self._agree(query, *pair, f" on node {node}")

    def _resume(self):
        """Compare all tables in new sessions. A sequence may have skipped values, which PostgreSQL then skips too."""
        self._disconnect()
        self._compare_tables()
        self._compare_settings()
        pair = self._pair("check", 0)
        for sequence in self._stored("S"):
            expected, actual = (int(session.require(f"SELECT nextval('{sequence}')")[0][0]) for session in pair)
            if actual < expected:
                raise Failure("a sequence went back", f"{sequence}: {actual} instead of {expected}")
            pair[0].require(f"SELECT setval('{sequence}', {actual})")


class Comparison:
    """Runs programs on a target. `generate` and `replay` return the steps that ran, and the Failure or None."""

    def __init__(self, postgresql, target):
        self._postgresql, self._target = postgresql, target
        self.counts = Counter()

    def generate(self, seed, length, ending=()):
        generator, runner = Generator(seed), Runner(self._postgresql, self._target, self.counts)
        if generator.is_disrupted:
            self._target.close()  # A restart would otherwise replay the earlier programs.
        return runner.steps, runner.run(chain(generator.steps(length, runner.reference), ending))

    def close(self):
        self._target.close()

    def replay(self, steps):
        runner = Runner(self._postgresql, self._target, Counter())
        if any(step.startswith(("\\restart", "\\kill")) for step in steps):
            self._target.close()
        return runner.steps, runner.run(steps)
