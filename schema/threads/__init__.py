"""Threads, and all decisions on when their work runs.

One thread computes at a time, so long work must leave room for commits, heartbeats and short statements. Code outside
this package may wait for an event, but it neither sleeps nor reads a clock to make that room.

- Work that is written in steps is a *job*. It rests between them (:mod:`.jobs`, :mod:`.on_demand`).
- A statement has no steps, only *yield points* (:mod:`.preemption`). There a server can pause it (:mod:`.time_slices`),
  and its session can stop it (:mod:`.cancellation`).

Applying the log is neither, because it must never rest. A node only lets its event loop read the clients' sockets
between entries (:mod:`exdbsql.cluster.threads.strand`).

:mod:`.supervisor` starts all threads, and :mod:`.workers` is a pool of them.
"""
