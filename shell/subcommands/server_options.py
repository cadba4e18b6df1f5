"""psql's connection options, for every command that has a TARGET."""

from itertools import pairwise
from typing import Any, Final

import click

from exdbsql.shell.subcommands.exits import or_exit

_OPTIONS: Final = (
    click.Option(["-h", "--host"], metavar="HOST", help="The server's host. TARGET then names a database, as in psql."),
    click.Option(["-p", "--port"], metavar="N", help="The server's port.  [default: 5500]"),
    click.Option(["-U", "--username"], metavar="ROLE", help="The role to log in as."),
    click.Option(["-d", "--dbname"], metavar="NAME", help="The database to connect to."),
)


class ConnectingCommand(click.Command):
    """Merges the options into the argument `target`, which they can replace. ``-h`` without a host means ``--help``."""

    def __init__(
        self, *args: Any, params: list[click.Parameter], folder_database: bool = False, **settings: Any
    ) -> None:
        super().__init__(*args, **settings)
        self.params = [*_OPTIONS, *params]
        self._folder_database = folder_database  # whether the callback takes a folder's -d as `database`

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Also records the order of the options in ``ctx.meta``, because click groups their values."""
        if any(word == "-h" and following.startswith("-") for word, following in pairwise([*args, "-"])):
            args = ["--help"]
        values, _, given = self.make_parser(ctx).parse_args(list(args))
        ctx.meta["order"] = [option.name for option in given]
        arguments = [str(one.name) for one in self.params if isinstance(one, click.Argument)]
        names_server = any(option in given for option in _OPTIONS)
        lacks_first = names_server and arguments[0] == "target" and not isinstance(values.get(arguments[-1]), str)
        rest = super().parse_args(ctx, [""] * lacks_first + args)
        parts = [ctx.params.pop(str(option.name)) for option in _OPTIONS]
        if names_server:
            from exdbsql.shell.connection.targets import is_path, server_url

            if self._folder_database and not any(parts[:-1]) and is_path(ctx.params["target"]):
                ctx.params["database"] = parts[-1]
                return rest
            ctx.params["target"] = or_exit(lambda: server_url(ctx.params["target"] or None, *parts), code=2)
        return rest
