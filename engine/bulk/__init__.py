"""Validates, prepares and publishes bulk changes.

Commits are serial: each validates and applies its rows under the commit lock. A *bulk change* has too many rows for
that. It does its work as the steps of a job, between which others commit, and becomes visible in one last step.
It comes from DML, from DDL, or from an exchange of DISTRIBUTED rows, and it takes these stages:

1. **Choose** (:mod:`.costs`). Steps cost several times as much as a plain commit. Rows in memory therefore take them
   only if they would keep the lock for more than about 2 s, or if a node lacks the memory for a plain commit. The
   chosen writes *spill*: they become sorted key spaces (:mod:`exdbsql.engine.mvcc.spill.spilled_writes`), unless their
   statements have spilled them already.
2. **Prepare** (:mod:`.preparation`). Online builds make the tables and indexes of the DDL. Each store turns its spilled
   writes into a *staged batch* (:mod:`exdbsql.engine.mvcc.staged_batch`).
3. **Validate** (:mod:`.validation`). One walk checks all constraints in batches. Its result must outlast the commits
   between the steps, and there are two ways to ensure that:

   - A transaction *follows* those commits, and gives up a result that one of them may affect (:mod:`.prevalidation`).
     It cannot refuse them, because each node prepares at another time, and all must reach the same outcomes (R2).
   - An exchange *reserves* what it has checked, so that such a commit fails (:mod:`.reservation`). It cannot give up,
     because it promises its coordinator that it can commit (R11).

4. **Publish** (:mod:`.publication`). The ordinary commit finds the results, and applies the batches. The dots of
   DISTRIBUTED rows follow in further steps.

For a transaction, stages 2 and 3 are only a cache. The commit repeats whatever is missing or outdated, and it alone
reports errors. A crash or a cancellation therefore leaves nothing to undo.

Other packages have these parts:

- :mod:`exdbsql.engine.txn.large` bounds the memory of running statements.
- :mod:`exdbsql.replication.large` sends the rows and the plan to the other nodes, which then call this package (R17).
- :mod:`exdbsql.engine.distributed.installation` applies an exchange. Its reservations let it write rows in memory
  straight into their table, under a version that no reader sees yet.

This package builds on transactions and DDL, and neither imports it.
"""
