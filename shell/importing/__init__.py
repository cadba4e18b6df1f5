"""``exdbsql import``. A source describes its contents as `steps`, and the loader runs them on the target.

`sources` detects the format. `sqlite`, `mysql`, `postgresql` or `files` makes a `Plan`, which has definitions, rows in
COPY's text format, and an `Omission` for whatever is left out. `loading` runs it through the driver, so the same code
loads a folder and a cluster. `losses` classifies the omissions, and `tolerance` stops the import unless the user has
accepted them. `following` then keeps a copy of PostgreSQL current, for ``--follow``.
"""
