"""Thread coordination and I/O polling for a node.

This package may import `schema`. Within `cluster`, it may import `core`, `information`, `parameters`, `state_machine`,
`features`.
"""
