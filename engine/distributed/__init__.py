"""The rules of DISTRIBUTED rows.

A node commits to a DISTRIBUTED table alone, without a quorum. Its changes reach other nodes later, in an *exchange*:
SCATTER sends them, and GATHER fetches them. A site can therefore work while it is offline, and keep only the rows that it
needs. The price is that two nodes can change the same row. This package decides what each node then keeps.

Nodes exchange the present rows, not a log of operations. A log would grow for as long as any node is away. A row has
one newest version, which may arrive twice or through a third node. Clocks cannot tell whether the author of one version
had seen another. Each version therefore has a *dot*, which names its change, and each node has *knowledge*: the dots
that it has received. R10 in docs/internals/consensus.md defines both, also for nodes that have only some of the rows.

The rules:

1. A sender ships the changes that the receiver's knowledge lacks, from one snapshot (:mod:`.shipments`). It adds the
   evicted rows that they reference (:mod:`.returned_parents`).
2. A version replaces one that its node had seen (:mod:`.causality`). :mod:`.row_merge` decides this for each row, and
   is the module to read first.
3. Concurrent versions that differ are a conflict. It fails the exchange, unless the statement or the table's policy
   chooses a winner (:mod:`.resolution`). The rows that went with a losing delete are listed (:mod:`.lost_children`).
4. Concurrent changes of a counter column add up, and each counts once (:mod:`.counter_merge`). Under the policy
   "newest_column", each other column takes its latest value (:mod:`.column_merge`).
5. The merged rows must satisfy the receiver's constraints (:mod:`.exchange_checks`).
6. A change that breaks rule 5 fails the exchange, or is set aside (:mod:`.rejections`, :mod:`.quarantine`). It does not
   count as received in either case, so the sender keeps it and ships it again, unless there are many (:mod:`.parking`).
   Statements retry, accept or discard it (:mod:`.quarantine_selection`, :mod:`.acceptance`). The deletes of its commit
   wait with it (:mod:`.waiting_deletes`, :mod:`.shipment_notes`).
7. An exchange is atomic (R11). :mod:`.exchange` prepares it and reserves its keys, and :mod:`.exchange_log` makes it
   durable. Its rows become visible in one step, however many they are (:mod:`.installation`).
8. A delete leaves a tombstone until the other members no longer need it (:mod:`.tombstones`). Otherwise one of them
   could bring the row back.
9. A node may evict a row once the nodes that it names have confirmed that version (:mod:`.eviction`). An eviction
   leaves no tombstone, so it deletes nothing elsewhere. :mod:`.missed_changes` warns if such a row was lost after all.
10. A confined site is not trusted. The hub accepts from it and delivers to it only what its role allows (:mod:`.sites`).

These rules enforce no constraint across nodes, so two nodes can commit the same unique value and learn of it only in an
exchange. A filter, a conflict or the quarantine can still separate the rows of a transaction.

This package sends no messages: cluster/exchange/ has the protocol. engine/mvcc/dots/ stores the dots, and
schema/distribution/ has the values that both sides share. docs/reference/table-kinds.md describes what users see.
"""
