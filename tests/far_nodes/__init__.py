"""A shop, a job queue and contended tables on three distant nodes, under kills, pauses and cuts.

`run` starts the nodes and one process of `clients` for each, and injects the faults. The clients run `workloads` and
`shop_client`, and report each operation as an event of the `history`. `checker` compares the history with the final
tables, and `summary` describes it.
"""
