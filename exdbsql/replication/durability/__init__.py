"""The data directory of a cluster node, which holds its replicated log and its node-local rows.

:mod:`.node_storage` writes the directory, and :mod:`.node_recovery` reads it at a start. A commit whose outcome the
node had not learned stays in doubt until the node rejoins (:mod:`.in_doubt_recovery`).
"""
