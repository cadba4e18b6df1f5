"""``exdbsql import --follow``, which moves a PostgreSQL database while it is being written.

`first_copy` loads the snapshot of a new replication slot, `follower` applies the slot's changes, and `cut_over` ends
the move. Any process can be killed at any time, and several can run at once, because of these rules:

1. The target records the move before the source gets a slot or a publication, and forgets it after they are gone.
2. The copy and each batch commit together with the position in the source's WAL that they reach.
3. A batch locks and reads that position first, and skips the transactions that committed before it.
4. Reading does not consume the slot. A process advances it only to a position whose commit has returned to it.
5. Each row that the source has at that position is either in its table or set aside (`aside`).
"""
