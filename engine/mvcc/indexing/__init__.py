"""Operator classes, and the containers of index entries in memory. They know no table."""
