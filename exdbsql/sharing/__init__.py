"""Shares a database between the processes of one account.

Rows are Python objects, so one process *owns* the database and runs all statements. The others *attach* to it, and
their sessions use a Unix socket. Read the modules in this order:

1. :mod:`.ownership` decides which process is the owner.
2. :mod:`.share` is one process's part in a database, and replaces an owner that has left.
3. :mod:`.successor` is the process that then takes over.
4. :mod:`.attached_session` lets a connection outlast that change.
5. :mod:`.shared_database` is the application's handle.

Only an owner loads the engine.
"""
