"""Changes that only this node has: those made while it was detached, and DISTRIBUTED rows that it never shipped.

Before the cluster's state replaces such rows, the node saves them as a SQL script that an operator can run.
"""
