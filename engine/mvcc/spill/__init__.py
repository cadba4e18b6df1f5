"""Data of a transaction that is too large for memory, wherever its table is."""
