"""The change stream: PostgreSQL's logical replication on the history of commits (docs/reference/change-stream.md).

:mod:`.slots` manages a session's slots. :mod:`.decoding` reads their commits and adds what the net changes lack.
:mod:`.changes` orders the rows, and :mod:`.pgoutput` or :mod:`.wal2json` encodes them.
Nothing imports this package before a session uses a slot.
"""
