"""Rows, keys, version chains, snapshots and low-level support. They know no table and no index."""
