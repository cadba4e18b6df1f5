"""Finds the nodes that hold a table, and connects to them."""

import json
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from exdbsql.common.address import is_remote_target, parse_target, split_url
from exdbsql.common.result import ColumnInfo
from exdbsql.connecting import connect
from exdbsql.dbapi.connection import Connection
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import (
    ConflictError,
    InterfaceError,
    NotClusterError,
    OperationalError,
    ProgrammingError,
)


@dataclass(frozen=True)
class Segments:
    """A table and the nodes that hold its rows. Tasks receive it.

    Attributes:
        table: the name that the user gave.
        description: the part of ``exdb_segment()`` that is equal on all nodes.
        urls: the URL of each node. A replicated table has one entry, which may list several hosts.
    """

    table: str
    description: Mapping[str, Any]
    columns: tuple[ColumnInfo, ...]
    urls: Mapping[int, str] = field(repr=False)

    def column(self, name: str) -> ColumnInfo:
        """Raises ProgrammingError if the table has no such column."""
        for column in self.columns:
            if column.name == name:
                return column
        raise ProgrammingError(
            f'column "{name}" of relation "{self.table}" does not exist',
            sqlstate=states.UNDEFINED_COLUMN,
            hint=f"The columns are {', '.join(column.name for column in self.columns)}.",
        )

    @contextmanager
    def connected(self, node: int) -> Iterator[Connection]:
        """Connect to a node, and check that the cluster and the table are still the same."""
        try:
            connection = _connect(self.urls[node])
        except OperationalError as error:
            error.context = f"connecting to node {node} for table {self.table}"
            raise
        with closing(connection):
            found, description = _describe(connection, self.table)
            is_other_node = found != node and description["kind"] != "REPLICATED"
            if is_other_node or description["cluster"] != self.description["cluster"]:
                raise OperationalError(
                    f"the server at {parse_target(self.urls[node])} is not node {node} of this cluster",
                    sqlstate=states.CANNOT_CONNECT,
                    hint="List the address of every node in the URL.",
                )
            if description != self.description:
                raise ConflictError(
                    f"table {self.table} or the membership of the cluster has changed on node {node}",
                    hint="Call read_table or write_table again.",
                )
            yield connection


def find_segments(url: str, table: str) -> Segments:
    """Ask the first node of the URL that answers. Raises OperationalError if a member is not reachable."""
    if not (isinstance(url, str) and is_remote_target(url)):
        raise InterfaceError("Dask workers need the URL of a server", hint="Pass a URL such as exdb://host:5500/.")
    with closing(_connect(url)) as connection:
        node, description = _describe(connection, table)
        columns = connection.session.execute(f"SELECT * FROM {description['name']} LIMIT 0").columns or ()
        if description["kind"] == "REPLICATED" or description["members"] == [node]:
            return Segments(table, description, columns, {node: url})
        members = connection.execute("SELECT node, address, problem FROM exdb_members()").fetchall()
    urls = _listed_nodes(url, table, description["cluster"])
    for member, address, problem in members:
        if member not in urls and address is None:
            raise OperationalError(
                f"table {table} cannot be used on all nodes: {problem}",
                sqlstate=states.CANNOT_CONNECT,
                hint="Every member must be running and have a SQL port.",
            )
        urls.setdefault(member, _with_host(url, address or ""))
    return Segments(table, description, columns, {member: urls[member] for member in description["members"]})


def _listed_nodes(url: str, table: str, cluster: int) -> dict[int, str]:
    """The nodes that the URL names. Behind a port mapping, they have other addresses than those they listen on."""
    urls: dict[int, str] = {}
    for address in parse_target(url).addresses:
        own = _with_host(url, str(address)) if split_url(url).netloc else url
        with suppress(OperationalError), closing(_connect(own)) as connection:
            node, description = _describe(connection, table)
            if description["cluster"] == cluster:
                urls.setdefault(node, own)
    return urls


def _with_host(url: str, address: str) -> str:
    parts = split_url(parse_target(url).url)
    login, at, _ = parts.netloc.rpartition("@")
    return parts._replace(netloc=f"{login}{at}{address}").geturl()


def _connect(url: str) -> Connection:
    connection = connect(url)
    connection.autocommit = True
    return connection


def _describe(connection: Connection, table: str) -> tuple[int, dict[str, Any]]:
    with suppress(NotClusterError):
        connection.session.cluster.catch_up()  # all nodes must have the newest definitions and members
    ((text,),) = connection.execute("SELECT exdb_segment(?)", [table]).fetchall()
    description = json.loads(text)
    return description.pop("node"), description
