"""Finds the link for ``\\c``: another database, another node of the cluster, or any target."""

import re
from collections.abc import Callable
from contextlib import suppress

from exdbsql.schema.errors import Error, InterfaceError
from exdbsql.schema.sqlstate import CANNOT_CONNECT_NOW, INVALID_CATALOG_NAME
from exdbsql.shell.connection.link import CannotConnectError, Link, reason_of
from exdbsql.shell.connection.targets import link_to_database, links_to_node


def open_link(current: Link, argument: str, link_to: Callable[[str], Link], *, read_only: bool) -> Link:
    """Open the link that an argument means. Raises CannotConnectError or InterfaceError."""
    argument = argument.rstrip("; ")
    if not argument:
        return _opened(current.duplicate())
    dumped = re.fullmatch(r"""-reuse-previous=on "dbname='(.*)'\"""", argument)
    quoted = dumped or re.fullmatch('"(.*)"', argument) or re.fullmatch("'(.*)'", argument)
    missing = None
    if quoted or not re.search(r"[/:]|^[.~]", argument):
        try:
            return _opened(link_to_database(current, quoted[1] if quoted else argument, read_only=read_only))
        except CannotConnectError as error:
            state = error.error.sqlstate if isinstance(error.error, Error) else "08"
            if quoted or not state.startswith((INVALID_CATALOG_NAME, CANNOT_CONNECT_NOW, "08")):
                raise
            missing = None if state.startswith("08") else reason_of(error.error)
    if argument.isdecimal():
        return _open_node(current, int(argument), read_only)
    try:
        return _opened(link_to(argument))
    except CannotConnectError as error:
        if missing is not None:
            error.args = (f"{missing}; {error}",)
        raise


def _opened(link: Link) -> Link:
    try:
        link.open()
    except BaseException:
        link.close()
        raise
    return link


def _open_node(current: Link, node: int, read_only: bool) -> Link:
    for link in links_to_node(current, node, read_only=read_only):
        with suppress(CannotConnectError):
            if _opened(link).description[1] == node:
                return link
            link.close()
    raise InterfaceError(f"cannot connect to node {node}", hint="Give its SQL address: \\c host:port")
