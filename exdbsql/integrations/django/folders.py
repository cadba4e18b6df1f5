"""Opens the folder of an alias, and translates its settings into those of PostgreSQL's backend.

Django's statements always cross the socket, so a separate process owns the database. A recycled worker then does not
restart it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

from django.core.exceptions import ImproperlyConfigured
from django.db import OperationalError

import exdbsql
from exdbsql.daemon.folder_recipe import FolderRecipe
from exdbsql.database.folder_settings import FolderSettings
from exdbsql.opening import OPEN_OPTIONS
from exdbsql.opening import open as open_folder
from exdbsql.sharing.shared_database import SharedDatabase

type Settings = dict[str, Any]

TEST_FOLDER: Final = "EXDBSQL_TEST_FOLDER"
"""A key of an alias's settings while tests run. ``NAME`` is then a database in that folder."""

_handles: dict[tuple[str, str], SharedDatabase] = {}
"""They stay open until the exit. A forked child attaches when it first uses one."""


@contextmanager
def django_errors() -> Iterator[None]:
    """Raise Django's OperationalError for a fault, and ImproperlyConfigured for a wrong folder or option."""
    try:
        yield
    except exdbsql.Error as error:
        is_fault = isinstance(error, exdbsql.OperationalError) and not isinstance(error, exdbsql.InvalidParameterError)
        raise (OperationalError if is_fault else ImproperlyConfigured)(str(error)) from error


def database_of(settings: Settings) -> SharedDatabase:
    """This process's handle of the alias's folder. Raises the errors of `exdbsql.open`."""
    tests: Path | None = settings.get(TEST_FOLDER)
    options = {} if tests else {name: value for name, value in settings["OPTIONS"].items() if name in OPEN_OPTIONS}
    key = str(tests or settings["NAME"]), repr(sorted(options.items()))
    if key not in _handles:
        if tests:  # `open` would read the variables that name the application's cluster and archive.
            opened = SharedDatabase(FolderRecipe(tests, FolderSettings(), prefers_successor=True))
        else:
            options.setdefault("in_process", False)
            opened = open_folder(settings["NAME"], **options)
        if _handles.setdefault(key, opened) is not opened:  # Another thread was faster.
            opened.close()
    return _handles[key]


def postgresql_settings(settings: Settings) -> Settings:
    """The settings with which PostgreSQL's backend reaches the folder, which this call opens."""
    with django_errors():
        database = database_of(settings)
        address = dict(parse_qsl(urlsplit(database.url).query))
    is_test = TEST_FOLDER in settings  # That folder lacks the application's roles.
    return settings | {
        "NAME": settings["NAME"] if is_test else database.name,
        "USER": address["user"] if is_test else settings["USER"] or address["user"],
        "HOST": address["host"],
        "PORT": address["port"],
        "OPTIONS": {name: value for name, value in settings["OPTIONS"].items() if name not in OPEN_OPTIONS},
    }
