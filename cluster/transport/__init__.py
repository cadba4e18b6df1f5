"""Connections between nodes, over TCP or MPI.

This package may import `schema`. Within `cluster`, it may import `core`, `information`, `parameters`, `state_machine`,
`features`, `threads`, `replica`.
"""
