"""Moves between memory and disk, restarts and dumps."""

from ..generator import feature


@feature(2, in_transaction=False)
def move(g):
    return f"\\move {g.table('r', partitions=True)} {g.choice(['disk', 'memory', 'auto'])}"


@feature(1.5)
def restart(g):
    g.need(g.is_disrupted and len(g.history) > 60)
    return f"\\{g.choice(['restart', 'kill', 'kill'])} {g.choice(['0', '1', '2', '0 1 2'])}"


@feature(3, in_transaction=False)
def dump(g):
    g.need(g.is_disrupted and len(g.history) > 100)
    return f"\\dump {g.choice(['exdbsql', 'pg_dump'])}"


@feature(0.5)
def checkpoint(g):
    g.need(g.is_disrupted)
    return "CHECKPOINT"
