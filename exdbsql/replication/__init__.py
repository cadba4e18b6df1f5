"""The engine as the cluster's state machine.

:mod:`.replicator` proposes this node's commits, and :mod:`.state_machine` applies those of all nodes. They use
:mod:`.large` for commits that exceed one entry, :mod:`.durability` for the data directory, :mod:`.detached` for work
apart from the cluster, :mod:`.ranges` for sequences, and :mod:`.peers` for requests outside the log.
"""
