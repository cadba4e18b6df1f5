"""The type of the command line's files and folders."""

import os
import sys
from pathlib import Path
from typing import Any

import click

from exdbsql.shell.subcommands.exits import or_exit


class LocalPath(click.Path):
    """Gives a `Path`, and refuses a URL. For a DIR, it also refuses the address of a server."""

    def __init__(self, **checks: Any) -> None:
        super().__init__(path_type=Path, **checks)

    def convert(self, value: str | os.PathLike[str], param: click.Parameter | None, ctx: click.Context | None) -> Any:
        from exdbsql.schema.files.local_paths import database_folder, local_path

        assert param is not None
        name = param.opts[-1] if isinstance(param, click.Option) else param.human_readable_name.strip("[]")
        check = database_folder if name == "DIR" else local_path
        return super().convert(or_exit(lambda: check(name, value)), param, ctx)


class BackupPlace(LocalPath):
    """Also gives the URL of an object store as a string, and the standard `stream` for ``-``."""

    def __init__(self, stream: str, **checks: Any) -> None:
        super().__init__(**checks)
        self._stream = stream

    def convert(self, value: str | os.PathLike[str], param: click.Parameter | None, ctx: click.Context | None) -> Any:
        from exdbsql.backup.stores import is_url

        if value != "-":
            return value if is_url(value) else super().convert(value, param, ctx)
        if (stream := getattr(sys, self._stream)) is None or stream.isatty():
            self.fail(f"{self._stream} must be a pipe or a file", param, ctx)
        return stream.buffer
