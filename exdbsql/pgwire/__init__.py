"""The server's side of PostgreSQL's frontend/backend protocol, version 3.0, after the login.

`frontend` and `backend` are the codec. `handler` executes messages in a session, through `extended`, `execution` and
`copying`. They all write to `output`. Only `connection` does I/O.
This package may import `scheduling` and everything that `scheduling` may import.
"""
