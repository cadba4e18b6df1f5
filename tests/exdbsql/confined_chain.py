"""A durable hub and its confined sites in one process, with TLS between the nodes and an SQL service on each."""

import shutil
from contextlib import contextmanager

import exdbsql
from exdbsql.auth.authenticator import AuthPolicy
from exdbsql.common.address import Address
from exdbsql.daemon.certificates import Authority, new_key, public_key_of
from exdbsql.server.service import SqlService
from waiting import eventually

from .real_nodes import SCHEMA, nodes

SECRET = "the secret of the voters of this hub"


class ConfinedChain:
    """The voters have the lowest node IDs. Site n acts as the role `site<n>`, a member of the role `sites`."""

    auth = "auto"

    def __init__(self, made):
        self.made, self.node, self.connect = made, made.node, made.connect
        self.voters = [node for node, rank in enumerate(made.ranks) if rank]
        self.sites = [node for node, rank in enumerate(made.ranks) if not rank]
        self.keys, self.services, self.authority = {}, {}, Authority.create()
        (made.folder / "ca.crt").write_text(self.authority.certificate)
        for node in (*self.voters, *self.sites):
            self.issue(node, site=node if node in self.sites else None)

    def issue(self, node, *, site):
        """Give a node a new key, with the certificate of that site, or of a trusted node for None."""
        key = new_key()
        self.keys[node] = public_key_of(key)
        (self.made.folder / f"{node}.key").write_text(key)
        (self.made.folder / f"{node}.crt").write_text(self.authority.issue(["127.0.0.1"], key, 1, site=site))

    def settings(self, node):
        files = {"cert_file_pem": f"{node}.crt", "pkey_file_pem": f"{node}.key", "ca_file": "ca.crt"}
        tls = {name: str(self.made.folder / file) for name, file in files.items()}
        common = {"nwparams": {"connectInterval": 50, "ssl_params": tls}}
        if node in self.sites:
            return common | {"hub_only": True, "confined": True}
        return common | {"secret": SECRET, "nodes": self.made.params(node).nodes[: len(self.voters)]}

    def start(self, node, **changed):
        database = self.made.start(node, **(self.settings(node) | changed))
        self.services[node] = SqlService(database, Address("127.0.0.1", 0), auth=AuthPolicy(self.auth))
        self.services[node].start()

    def stop(self, node):
        self.services.pop(node).stop()
        self.made.crash(node)

    def restart(self, node, **changed):
        self.stop(node)
        self.start(node, **changed)

    def client(self, node, login=""):
        """A connection to a node's SQL service. `login` is such as "till:password@"."""
        con = exdbsql.connect(f"exdb://{login}{self.services[node].address}/")
        con.autocommit = True
        return con

    def run(self, node, *statements):
        """Run statements as the superuser, and return the rows of the last one."""
        with self.client(node) as con:
            for sql in statements:
                cursor = con.execute(sql)
            return cursor.fetchall() if cursor.description else None

    def everywhere(self, *statements):
        """Run statements on node 0, and wait until its connected peers have applied them."""
        self.run(0, *statements)
        position, peers = self.node(0).place[1], [one.node_id for one in self.node(0).active_nodes()]
        running = [self.node(node) for node in peers if node in self.services]
        eventually(lambda: all(one.place[1] >= position for one in running), "all nodes have applied the log")

    def admit(self, site, options=""):
        self.run(0, f"ALTER CLUSTER ADMIT SITE {site} AS site{site} KEY '{self.keys[site]}' {options}")

    def await_refusal(self, site, words):
        eventually(lambda: words in " ".join(self.node(site).cluster_state().reasons), words)

    def back_up_hub(self):
        with self.connect(0) as con:
            con.backup(self.made.folder / "backup")

    def restore_hub(self):
        """Replace a hub of one voter by its backup, and return the statement with which a site joins it."""
        folder, params = self.made.folder, self.made.params(0, **self.settings(0))
        self.stop(0)
        shutil.rmtree(folder / "0")
        exdbsql.restore(folder / "backup", folder / "0", exdbsql.load_dictionary(self.made.schema), params, token="new")
        self.start(0)
        self.made.ready(0)
        return f"ALTER CLUSTER JOIN '{self.node(0).status().cluster:016x}'"


@contextmanager
def confined_chain(folder, schema=SCHEMA, *, voters=1, sites=1, setup=()):
    """A chain that is ready. The statements of `setup` run on the hub after the admissions, before the sites start."""
    with nodes(folder, [1] * voters + [0] * sites, schema, start=False, is_disk=True) as made:
        chain = ConfinedChain(made)
        try:
            for node in chain.voters:
                chain.start(node)
            made.ready()
            chain.run(0, "CREATE ROLE sites", *(f"CREATE ROLE site{site} IN ROLE sites" for site in chain.sites))
            for site in chain.sites:
                chain.admit(site)
            chain.everywhere("SELECT 1", *setup)
            for site in chain.sites:
                chain.start(site)
            made.ready(*chain.sites)
            hub = [chain.node(node) for node in chain.voters]
            eventually(lambda: all(len(one.active_nodes()) == voters + sites for one in hub), "the sites are active")
            yield chain
        finally:
            for node in list(chain.services):
                chain.stop(node)
