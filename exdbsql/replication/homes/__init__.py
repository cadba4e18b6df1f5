"""The home voter of a database whose new tables are DISTRIBUTED by default (R23 in docs/internals/consensus.md).

Each voter commits DISTRIBUTED rows alone, so an application that uses several voters sees several databases. One voter
therefore serves such a database, and the others keep copies.

1. The dictionary names the home, so the log orders all changes of it.
2. Only an open home admits applications, commits, and exchanges with sites (:mod:`.gate`). A node decides by the
   entries that it has applied. The commits of a home that is cut off are therefore ordinary concurrent changes.
3. Every other voter first ships its own changes to the home, and then gathers from it (:mod:`..home_keeper`). The home
   therefore resolves and lists their conflicts.
4. A move logs the new home with the voters that it *awaits* (:mod:`.moves`). That entry closes the database everywhere.
   The new home asks each awaited voter until that has applied the entry and finished its commits (:mod:`.voter_states`).
   It then gathers from them, and logs that it is open. After a failure, it logs the entry's fallback instead.
5. A database that already has DISTRIBUTED tables gets its first home by such a move from all voters.
6. A home that starts without its rows likewise gathers from the other voters before it opens.

No node moves a home because of a timeout: only an operator can accept that rows are missing. A quarantine stays on its
voter. Its changes never counted as received, so their senders ship them to the new home.
"""
