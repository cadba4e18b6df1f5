"""A chain whose voters refuse to judge while they lag (rule 14 of row_merge.py). No site forges.

A site's change never replaces a voter's row unlisted, if it continues a version of another node that the voter lacks.
"""

from collections import defaultdict

from exdbsim.chain import HONEST, VOTERS, Chain
from exdbsql.engine.mvcc.dots.origins import node_of
from exdbsql.engine.mvcc.dots.version_vectors import covers


class ChainLagging(Chain):
    def _open(self, folder):
        self.bases, self.held = {}, defaultdict(dict)
        return super()._open(folder)

    def equip(self, node, engine):
        engine.clock_us = lambda: next(self.clock)
        engine.exchange.has_other_judges = lambda table: True

    def write(self, node):
        self.net.hosts[node].engine.exchange.complete_installation()
        before = dict(self.dots(node).items())
        super().write(node)
        for key, dot in self.dots(node).items() if node in HONEST else ():
            if (base := before.get(key, dot)) != dot and node_of(base[0]) in VOTERS:
                self.bases[dot[:2]] = base

    def check(self):
        super().check()
        for voter in VOTERS:
            self.net.hosts[voter].engine.exchange.complete_installation()
            dots, newest = self.dots(voter), self.net.hosts[voter].engine.tables["t"].newest
            before, self.held[voter] = self.held[voter], {key: (dot, newest(key)) for key, dot in dots.items()}
            listed = {one.losing_row[2] for one in dots.conflicts if one.losing_row}
            for key, (former, row) in before.items():
                base = self.bases.get((dots.get(key) or former)[:2])
                if base and row and dots.get(key) != former and base[0] != former[0] and row[2] not in listed:
                    self.require(covers(dots.knowledge.bound, base), f"voter {voter} lagged at {key}")

    def converge(self):
        for voter, other in (VOTERS, VOTERS[::-1]):
            self.net.gather(voter, other, keep=self.keep)
        super().converge()
