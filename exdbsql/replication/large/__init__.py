"""Commits that are too large for one log entry, or too slow to apply in one step (R15, R17).

The rows go through the log before the entry that commits them, in :mod:`.stages`. Every node prepares the result
meanwhile (:mod:`.peer_builds`).
"""
