"""The lock manager and its protocol between nodes, without I/O.

Locks only order transactions. Certification decides whether they commit. This package imports only `schema`.
"""
