"""A cluster in which one node can miss entries."""

from exdbsql.schema.threads.steps import run_steps

from .random_migrations import run


class Cluster:
    """Three nodes over a model log. Node 0 runs DDL, node 1 applies it, and node 2 can be away."""

    def __init__(self, nodes, log, folder):
        self.log, self.folder = log, folder
        _, self.witness, self.absent = nodes
        self.origin, self.present, self.away = connections = [database.connect() for database in nodes]
        for con in connections:
            con.autocommit = True
        self.absent.replication._kept.save_folder = folder
        self.machine = self.absent.replication.log
        self.initial = self.snapshot()

    def snapshot(self):
        return len(self.log.entries), list(self.witness.replication.log.snapshot())

    def on_both(self, script):
        for con in (self.present, self.away):
            run(con, script)

    def leave(self):
        self.node = self.log.nodes.pop()

    def come_back(self, *snapshots):
        """Install the snapshots, by default a current one, and apply the rest of the log."""
        snapshots = snapshots or [self.snapshot()]
        for _, chunks in snapshots:
            self.machine.restore(iter(chunks))
        self.machine.use_level(self.witness.replication.log.level)
        for index, entry in list(enumerate(self.log.entries, 1))[snapshots[-1][0] :]:
            self.machine.apply(index, *entry)
        self.log.nodes.append(self.node)
        self.absent.replication.synchronised()

    def use_level(self, level):
        """Apply the following entries as those of a log at this feature level."""
        for node in self.log.nodes:
            node.replication.log.use_level(level)

    def saved(self):
        return "".join(path.read_text() for path in self.folder.glob("*.sql"))


def ship(source, target):
    exchange = target.engine.exchange
    shipments = list(source.engine.exchange.read_changes(exchange.vectors(["d"])))
    run_steps(exchange.prepare("exchange", [(source.node_id, shipments)]))
    run_steps(exchange.finish("exchange", True))
