"""Subcommands of the ``exdbsql`` program. They import the engine only when they run."""
