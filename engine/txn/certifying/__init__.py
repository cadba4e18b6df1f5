"""What a replicated commit sends through the log, and how every node decides its outcome (R2).

The origin encodes a :mod:`.write_set`. :mod:`.certification` compares it with the commits since its snapshot. The
outcome must depend only on the log, so this package knows no open transaction.
"""
