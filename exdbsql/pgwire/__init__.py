"""The server's side of PostgreSQL's frontend/backend protocol, version 3.0.

`frontend` and `backend` are the codec. `handler` executes messages in a session, through `extended`, `execution` and
`copying`. They all write to `output`. Only `startup` and `connection` do I/O.
This package may import `server` and everything that `server` may import.
"""
