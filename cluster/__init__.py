"""The cluster: a log replicated by ranked consensus, membership, row exchange and transports.

This package may import `schema`. The labels R1 to R22 in it refer to the rules in docs/internals/consensus.md.
"""
