"""The event loop, its fibers, and the hand-off of work from other threads.

This package may import `schema`. Within `cluster`, it may import `core`, `information`, `parameters`, `state_machine`,
`features`.
"""
