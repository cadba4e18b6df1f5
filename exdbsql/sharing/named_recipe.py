"""Opens a database that is shared by name: ``open_database(..., is_shm=True)``.

1. An attaching process must give the same schema (initial or current), node ID and durability. The owner's other
   parameters apply, also to its successors.
2. A database in memory ends with its owner, and so does a node on MPI. Its handles never attach to a new database of
   that name, which may be empty.
3. Callbacks belong to a process. One that has callbacks therefore takes a node over itself. One without a
   `quorumCallback` cannot replace an owner that had one.
"""

import pickle
import secrets
from base64 import b64decode, b64encode
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Self

from exdbsql.cluster.parameters import ClusterParams
from exdbsql.common.address import SharedName
from exdbsql.common.shared_socket import owner_has_left
from exdbsql.database.database import Database
from exdbsql.database.startup_schema import split_seed
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import InvalidParameterError, OperationalError
from exdbsql.schema.model.printing.difference import Sides
from exdbsql.sharing.embedded_server import EmbeddedServer
from exdbsql.sharing.link import Message
from exdbsql.sharing.ownership import Host
from exdbsql.sharing.shared_database import SharedDatabase


@dataclass(frozen=True, slots=True)
class NamedRecipe:
    """A :class:`~exdbsql.sharing.share.Recipe`.

    Attributes:
        open_privately: gets the name, the dictionary, `params`, `is_disk` and `options`.
        former: the terms of the owner that this recipe replaces, or None.
    """

    name: SharedName
    dictionary: Dictionary | None
    params: ClusterParams | None
    is_disk: bool
    open_privately: Callable[..., Database]
    options: dict[str, Any]
    former: Message | None = None

    @property
    def request(self) -> Message:
        """See `Recipe.request`."""
        if self.former is not None:
            return {"identity": self.former["identity"]} if not self.former["is_durable"] else {}
        return {"node_id": self.params and self.params.nodeId, "is_disk": self.is_disk}

    @property
    def prefers_successor(self) -> bool:
        """See `Recipe.prefers_successor`."""
        has_callbacks = self.params is not None and (self.params.notifyCallback or self.params.quorumCallback)
        return self.former is not None and self.former["is_durable"] and not has_callbacks

    def following(self, terms: Message) -> Self:
        """See `Recipe.following`."""
        if not terms["is_durable"]:
            return replace(self, former=terms)
        params, options = pickle.loads(b64decode(terms["arguments"]))
        if params is not None and self.params is not None:
            own_rule = self.params.quorumCallback if terms["has_quorum_callback"] else None
            params = replace(params, notifyCallback=self.params.notifyCallback, quorumCallback=own_rule)
        return replace(self, dictionary=None, params=params, is_disk=True, options=options, former=terms)

    def open(self) -> Host:
        """See `Recipe.open`."""
        former, params, dbname = self.former, self.params, self.name.dbname
        has_quorum_callback = params is not None and params.quorumCallback is not None
        if former is not None and not (former["is_durable"] and former["has_quorum_callback"] == has_quorum_callback):
            raise owner_has_left(dbname, sqlstate.CANNOT_CONNECT)
        dictionary = Dictionary() if self.dictionary is None else self.dictionary
        is_durable = self.is_disk and not (params is not None and params.nwtype == "MPI")
        arguments = params and replace(params, notifyCallback=None, quorumCallback=None), self.options
        terms = former or {
            "identity": secrets.token_hex(8),
            "schema": dictionary.digest(),
            "name": dbname,
            "node_id": params and params.nodeId,
            "is_disk": self.is_disk,
            "is_durable": is_durable,
            "has_quorum_callback": has_quorum_callback,
            "arguments": b64encode(pickle.dumps(arguments)).decode() if is_durable else "",
        }
        database = self.open_privately(dbname, dictionary, params, self.is_disk, **self.options)
        if former is not None and params is not None:
            database.engine.supervisor.start("listener", database.connect().listen)
        return Host(EmbeddedServer(database), terms, lambda request: _admit(request, terms))


def _admit(request: Message, terms: Message) -> None:
    name, node_id = terms["name"], terms["node_id"]
    if request.get("identity", terms["identity"]) != terms["identity"]:
        raise OperationalError(
            f"the shared database {name} was closed, and another process has opened a new one with that name",
            sqlstate=sqlstate.CANNOT_CONNECT,
            hint="call open_database() to attach to the new database",
        )
    if request.get("node_id") not in (None, node_id):
        what = "in no cluster" if node_id is None else f"node {node_id} of its cluster"
        raise InvalidParameterError(
            f"clusterParams: nodeId is {request['node_id']}, but the shared database {name} is {what}",
            hint="give each node a dbname of its own",
        )
    if request.get("is_disk", terms["is_disk"]) != terms["is_disk"]:
        raise InvalidParameterError(
            f"is_disk: the shared database {name} is {'durable' if terms['is_disk'] else 'in memory'}"
        )


def open_shared(recipe: NamedRecipe, dictionary: Dictionary) -> SharedDatabase:
    """Attach to a database, or open it as its owner. Raises InvalidParameterError if it is another one than meant."""
    database = SharedDatabase(recipe)
    try:
        _, seed = split_seed(dictionary)
        if dictionary.digest() == database.terms["schema"] or (seed is not None and seed.reads_clock):
            return database
        if lines := dictionary.difference(database.dictionary, Sides("in this schema", "in the database")):
            raise InvalidParameterError(
                f"dictionary: the shared database {database.name} has a different schema",
                detail="\n".join(lines),
                hint=f"give every process the same schema, or use connect('{recipe.name}'), which does not check it",
            )
    except BaseException:
        database.close()
        raise
    return database
