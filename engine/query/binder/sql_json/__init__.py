"""Binds the SQL/JSON functions. The rest of the binder imports this package on first use."""
