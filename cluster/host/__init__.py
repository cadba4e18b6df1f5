"""A running node: its event loop, its proposals and its membership.

This package may import `schema`. Within `cluster`, it may import `core`, `information`, `parameters`, `state_machine`,
`features`, `threads`, `replica`, `transport`, `exchange`.
"""
