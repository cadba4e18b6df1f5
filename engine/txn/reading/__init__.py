"""How a transaction reads: lookups, index ranges and scans of its snapshot, combined with its own writes.

Compiled SQL calls the methods in :mod:`.reads`. A SERIALIZABLE transaction also keeps a :mod:`.read_set`.
"""
