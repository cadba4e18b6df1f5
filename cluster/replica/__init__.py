"""A replica: the consensus core joined to a state machine, without I/O.

This package may import `schema`. Within `cluster`, it may import `core`, `information`, `parameters`, `state_machine`,
`features`, `threads`.
"""
