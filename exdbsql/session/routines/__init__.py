"""Runs the routines of a session and their statements. See "Nested statements" in docs/internals/engine.md.

`Planner.prepare_nested` plans each statement of a routine, with its variables as parameters. Under READ COMMITTED, the
statement first checks that its node is current, and moves the snapshot. An INSERT that reads no table omits the check,
because its waiting locks reveal each commit that matters to it. The calling statement and its STABLE routines still see
the tables as of its start (:mod:`exdbsql.engine.txn.statement_start`).

It may import what :mod:`exdbsql.session` may.
"""
