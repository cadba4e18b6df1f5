"""Gives each node large ranges of the sequences that node-local tables or sites use, so that it can work offline (R13).

`sizes` selects the sequences. `grants` applies the log entries that divide them among the nodes. `own_ranges` gives
out one node's values and saves them in a `range_file`. `keeper` asks for ranges before they are needed.

This package may import `schema`, `engine` and `cluster`.
"""
