"""``exdbsql import``. A source describes its contents as `steps`, and the loader runs them on the target."""
