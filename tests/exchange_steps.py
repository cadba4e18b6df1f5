"""Runs the steps of an engine's exchange at once."""

from dataclasses import replace

from exdbsql.schema.threads.steps import run_steps


def changes_unknown_to(db, table, vector):
    """All pieces of a table's shipment as one."""
    pieces = list(db.exchange.read_changes({table: vector}))
    return replace(pieces[-1], changes=[change for piece in pieces for change in piece.changes])


def prepare(db, operation, source, shipments, keep=None):
    return run_steps(db.exchange.prepare(operation, [(source, shipments)], keep))[0]


def finish(db, operation, commit):
    run_steps(db.exchange.finish(operation, commit))
