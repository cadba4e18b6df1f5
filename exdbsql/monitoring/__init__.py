"""Statistics and the status of an open database.

May import :mod:`exdbsql.replication` and the layers below it.
"""
