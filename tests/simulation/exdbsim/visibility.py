"""Jobs move between confined sites, which evict rows, and fetch them from two voters in random order (R10 j, m).

A step is visible with its job. A job is visible to its owner, and to all sites while the table `shared` lists it.

1. In the end, a site that fetches from either voter alone has no hidden row. It has every visible one, unless it has
   evicted that version.
2. No site hears of a job that it could never see.
3. Evicted rows do not return because of other sites' changes, DDL, or the restart of a voter.
4. Each version of a step is present, replaced by a user who had it, or listed as a loser.
"""

from contextlib import suppress
from itertools import count, islice
from unittest.mock import patch

from exdbsim.chain import HONEST, VOTERS, Chain, ChainNetwork
from exdbsql.engine.distributed import eviction
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.schema.errors import ConflictError, IntegrityError

SECRET = 777_777
POLICY = "CREATE POLICY own ON t USING (shop = current_user OR id IN (SELECT id FROM shared) AND id <> {})"


class Visibility(Chain):
    def _open(self, folder):
        self.versions, self.keep, self.evicted, self.live = count(1), None, set(), set()
        rule, storage = ("newest", "newest_column")[self.seed % 2], "disk" if self.seed % 7 == 6 else "memory"
        options = f"WITH (on_conflict = {rule}, on_error = quarantine, storage = {storage})"
        self.net = net = ChainNetwork(
            self,
            f"CREATE DISTRIBUTED TABLE shared (id int PRIMARY KEY) {options}",
            f"CREATE DISTRIBUTED TABLE t (id int PRIMARY KEY, shop text, version int) {options}",
            f"CREATE DISTRIBUTED TABLE step (id int PRIMARY KEY, t int REFERENCES t, version int) {options}",
            "GRANT ALL ON t, step TO sites",
            "GRANT SELECT ON shared TO sites",
            *(f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY" for table in ("t", "step")),
            POLICY.format(0),
            "CREATE POLICY own ON step USING (t IN (SELECT id FROM t))",
            voters=VOTERS,
            sites=(*HONEST, 4),
            folder=folder,
        )
        net.run(0, f"INSERT INTO t VALUES ({SECRET}, 'nobody', 0)", f"INSERT INTO step VALUES ({SECRET}, {SECRET}, 0)")
        return net

    def equip(self, node, engine):
        engine.clock_us = lambda: next(self.clock)

    def run(self):
        def watched(engine, store, gone, with_rows, evict_keys=eviction.evict_keys):
            self.evicted |= {(node_of(engine.origin), store.name, store.newest(key)) for key in with_rows}
            self.trace.append(f"  {node_of(engine.origin)} evicts {store.name} {list(with_rows)}")
            self.counts["evicted"] += len(with_rows)
            evict_keys(engine, store, gone, with_rows)

        with patch.object(eviction, "evict_keys", watched):
            return super().run()

    def write(self, node):
        rng, version = self.rng, next(self.versions)
        if node not in (*VOTERS, *HONEST):
            return
        self.net.hosts[node].engine.exchange.complete_installation()
        job, step = (
            rng.choice([0, *(key for key, *_ in self.net.run(node, f"TABLE {table}") if key != SECRET)])
            for table in ("t", "step")
        )
        shop = f"'site{node if node in HONEST else rng.choice(HONEST)}'"
        choices = [
            f"INSERT INTO t VALUES ({version}, {shop}, {version})",
            *[f"INSERT INTO step VALUES ({version}, {job}, {version})"] * 2,
            f"UPDATE step SET version = {version} WHERE id = {step}",
            f"DELETE FROM step WHERE id = {step}",
        ]
        if node in VOTERS:
            choices += [f"UPDATE t SET shop = {shop}, version = {version} WHERE id = {job}"] * 2
            choices += [f"UPDATE t SET version = {version} WHERE id = {SECRET}"]
            choices += [f"INSERT INTO shared VALUES ({job})", "DELETE FROM shared"]
        before = self.step_versions(node)
        with suppress(ConflictError, IntegrityError):
            self.net.run(node, sql := rng.choice(choices))
            self.trace.append(f"{node} {sql}")
            after = self.step_versions(node)
            self.live = self.live - (before - after) | (after - before)

    def step_versions(self, node):
        return {version for (version,) in self.net.run(node, "SELECT version FROM step")}

    def exchange(self, node):
        kind, peer = self.rng.choice(("scatter", "gather")), self.rng.choice(sorted(self.net.hosts[node].neighbours()))
        self.trace.append(f"{node} {kind} {peer}")
        self.net.hosts[node].begin(kind, None, [peer])

    def evict(self, node):
        if node in HONEST:
            parity = self.rng.randrange(2)
            conditions = dict.fromkeys(("t", "step"), lambda row: row[0] % 2 == parity)
            self.net.hosts[node].begin("evict", conditions, [self.rng.choice(VOTERS)])

    def renew_policy(self, _):
        self.net.define(self.rng.choice(VOTERS), POLICY.replace("CREATE", "ALTER").format(-next(self.versions)))

    def actions(self):
        return {self.write: 45, self.exchange: 55, self.evict: 8, self.sweep: 2, self.renew_policy: 1}

    def check(self):
        pass

    def states(self):
        return [
            f"{node} {table} {self.net.run(node, f'TABLE {table}')} {dict(host.engine.tables[table].distributed.items())}"
            for node, host in self.net.hosts.items()
            for table in ("shared", "t", "step")
        ]

    def converge(self):
        net, voter = self.net, self.rng.choice(VOTERS)
        self.trace.append(f"converging through {voter}")
        for _ in range(8):
            reports = [net.scatter(site, voter) for site in HONEST] + [net.gather(*VOTERS), net.gather(*VOTERS[::-1])]
            net.hosts[voter].do("resolve_quarantined", dict.fromkeys(("t", "step")), None, keep="discard")
            if not any(one.taken for one in reports + [net.gather(site, voter) for site in HONEST]):
                break
        for site in HONEST:
            jobs = f"SELECT id FROM t WHERE shop = 'site{site}' OR id IN (TABLE shared)"
            for table, column in (("t", "id"), ("step", "t")):
                held = set(net.run(site, f"TABLE {table}"))
                visible = set(net.run(voter, f"SELECT * FROM {table} WHERE {column} IN ({jobs})"))
                self.require(held <= visible, f"site {site} keeps {held - visible} of {table}")
                missing = {row for row in visible - held if (site, table, row) not in self.evicted}
                self.require(not missing, f"site {site} lacks {missing} of {table}")
        self.change_a_hidden_step(voter)
        self.check_no_step_is_lost()
        heard = [frame[5] for site in HONEST for frame in net.heard[site] if type((*frame, *[0] * 5)[5]) is bytes]
        self.require(not any(SECRET.to_bytes(4) in rows for rows in heard), "a site has heard of a hidden key")
        self.check_evicted_rows_stay_away(voter)
        self.check_hidden_rows_arrive_after_an_eviction(voter)

    def change_a_hidden_step(self, voter):
        """Random steps rarely hide a row that a site has changed, change it too, and show it again."""
        net, site, (key, ours, theirs) = self.net, self.rng.choice(HONEST), islice(self.versions, 3)
        net.run(voter, f"INSERT INTO t VALUES ({key}, 'site{site}', 0)", f"INSERT INTO step VALUES ({key}, {key}, 0)")
        net.gather(site, voter)
        net.run(voter, f"UPDATE t SET shop = 'nobody' WHERE id = {key}")
        for node, version in (voter, theirs), (site, ours):
            net.run(node, f"UPDATE step SET version = {version} WHERE id = {key}")
        self.live |= {ours, theirs}
        for _ in range(self.rng.randrange(1, 4)):
            net.gather(site, voter)
            if self.rng.random() < 0.3:
                net.crash(self.rng.choice((site, voter)))
                net.end_faults()
        net.run(voter, f"UPDATE t SET shop = 'site{site}' WHERE id = {key}")
        for exchange in self.rng.choice((net.scatter, net.gather)), net.scatter, net.gather:
            exchange(site, voter)

    def check_no_step_is_lost(self):
        for node in self.net.hosts:
            losers = self.net.run(node, "SELECT coalesce(losing_row ->> 'version', '0')::int FROM exdb_conflicts")
            self.live -= self.step_versions(node) | {version for (version,) in losers}
        self.require(not self.live, f"the versions {self.live} are lost")

    def check_hidden_rows_arrive_after_an_eviction(self, voter):
        """Random steps rarely show an old row to a site that has evicted a later one, just after a voter's restart."""
        net, site, (old, new) = self.net, HONEST[0], (next(self.versions), next(self.versions))
        net.run(voter, f"INSERT INTO t VALUES ({old}, 'nobody', 0), ({new}, 'site{site}', 0)")
        net.gather(site, voter)
        net.evict(site, voter)
        net.crash(voter)
        net.end_faults()
        net.run(voter, f"INSERT INTO shared VALUES ({old})")
        net.gather(site, voter)
        self.require(net.run(site, f"SELECT 1 FROM t WHERE id = {old}"), f"site {site} lacks a row that was hidden")

    def check_evicted_rows_stay_away(self, voter):
        net, site = self.net, self.rng.choice(HONEST)
        net.evict(site, voter)
        for event in (
            lambda: net.run(voter, f"UPDATE t SET version = -1 WHERE id = {SECRET}"),
            lambda: net.everywhere(POLICY.replace("CREATE", "ALTER").format(0)),
            lambda: (net.crash(voter), net.end_faults()),
        ):
            event()
            net.gather(site, voter)
            self.require(not net.run(site, "TABLE t"), "evicted rows return")
