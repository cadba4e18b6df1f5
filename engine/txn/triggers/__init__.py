"""The firing of triggers, for :mod:`exdbsql.engine.txn.writes.statement`.

`relations` selects the triggers for an event, and `events` fires the AFTER triggers.
`deferred` keeps the events of constraint triggers until the commit.
"""
