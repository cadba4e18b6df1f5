"""The protocol of SCATTER and GATHER, without I/O.

This package may import `schema`. Within `cluster`, it may import `core`, `information`, `parameters`, `state_machine`,
`features`, `threads`, `replica`, `transport`.
"""
