"""Types and process-level support that the driver and the server share.

This package may import `schema`, `engine` and `cluster`.
"""
