"""Error reporting for the command line."""

import sys
from collections.abc import Callable

import click


def or_exit[T](work: Callable[[], T], code: int = 1) -> T:
    """Return the result of `work`. On a database or system error, print its message and exit with `code`."""
    from exdbsql.schema.errors import Error

    try:
        return work()
    except Error as error:
        click.echo(f"exdbsql: {error}", err=True)
    except OSError as error:
        click.echo(f"exdbsql: {error.filename or 'error'}: {error.strerror or error}", err=True)
    sys.exit(code)
