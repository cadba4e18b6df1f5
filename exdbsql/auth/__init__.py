"""Client authentication and TLS, independent of the wire protocol.

A listener needs one :class:`~exdbsql.auth.authenticator.Authenticator`. Listeners of one node share it, so that they
share its limits. This package may import only `schema`.
"""
