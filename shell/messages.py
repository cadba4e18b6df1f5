"""Re-exports :mod:`exdbsql.shell.render.messages`. Released programs import this path."""

from exdbsql.shell.render.messages import error_text, retry_advice

__all__ = ["error_text", "retry_advice"]
