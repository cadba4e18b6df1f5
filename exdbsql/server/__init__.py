"""The SQL server: it accepts clients, logs them in, and answers the requests of the native protocol.

This package may import `pgwire` and everything that `pgwire` may import.
"""
