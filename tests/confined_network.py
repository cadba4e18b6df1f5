"""An `exchange_network.Network` of voters and confined sites. Site n has the role `site<n>`, a member of `sites`."""

from exchange_network import Network

import exdbsql
from exdbsql.commands.exchange_tables import ExchangeTables
from exdbsql.schema.model.objects.admissions import Admission
from exdbsql.schema.model.statements.ddl_statements import AccessChange


class ConfinedNetwork(Network):
    """`heard` has the frames that each node has received."""

    def __init__(self, *statements, voters=(0,), sites=(1, 2), folder=None):
        super().__init__()
        self.voters, self.sites, self.connections, self.heard = voters, sites, {}, {}
        self.folder = folder
        for node in (*voters, *sites):
            self.open(node)
        self.everywhere("CREATE ROLE sites", *(f"CREATE ROLE site{site} IN ROLE sites" for site in sites), *statements)
        for site in sites:
            self.admit(site)

    def open(self, node):
        con = self.connections[node] = (
            exdbsql.connect(str(self.folder / str(node))) if self.folder else exdbsql.connect()
        )
        con.autocommit, self.heard[node] = True, []
        host = self.start(node, con.session.engine)
        host.neighbours = lambda: frozenset(self.voters if node in self.sites else self.hosts.keys() - {node})

    def admit(self, site, **options):
        change = AccessChange("ALTER CLUSTER", Admission(site, f"key {site}", f"site{site}", **options))
        for con in self.connections.values():
            con.session.perform(lambda transaction: transaction.execute_ddl(change))

    def close(self):
        for con in self.connections.values():
            con.close()

    def deliver(self, sender, receiver):
        self.heard[receiver].append(self.frames[sender, receiver][0])
        super().deliver(sender, receiver)

    def settle(self):
        """A voter's task can wait for that of a site."""
        while events := self.events():
            for event in events:
                event()

    def run(self, node, *statements):
        for sql in statements:
            cursor = self.connections[node].execute(sql)
        return sorted(cursor.fetchall()) if cursor.description else None

    def everywhere(self, *statements):
        for node in self.hosts:
            self.run(node, *statements)

    def gather(self, node, *sources, where=None, **options):
        filters = ExchangeTables(self.connections[node].session, None, where).filters()
        return self.hosts[node].do("gather", None, sources, filters=filters, **options)

    def scatter(self, node, *targets, **options):
        return self.hosts[node].do("scatter", None, targets, **options)

    def evict(self, node, *receivers):
        return self.hosts[node].do(
            "evict", dict.fromkeys(self.hosts[node].engine.exchange.distributed_tables()), receivers
        )

    def tick(self, node, times):
        for _ in range(times):
            self.hosts[node].coordinator.settle_orphans()
