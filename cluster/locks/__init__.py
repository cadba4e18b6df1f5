"""The lock manager, the sequence server and their protocol between nodes, without I/O.

Locks only order transactions. Certification decides whether they commit. This package imports only `schema`.
"""
