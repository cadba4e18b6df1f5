"""Parses ALTER CLUSTER."""

import re

from exdbsql.commands.statement import Independent
from exdbsql.schema.lexer.tokens import TokenKind
from exdbsql.schema.model.objects.admissions import SAME_LOGINS, Admission
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.utility_reader import UtilityReader


@lazy_dataclass(frozen=True)
class AlterCluster(Independent):
    """ALTER CLUSTER; `discard` goes with ATTACH and JOIN, `node` and `rank` with changes of members, leader or home."""

    action: str
    discard: bool = False
    node: int = 0
    rank: int = 0
    cluster_id: int = 0
    admission: Admission | None = None
    nodes: tuple[int, ...] = ()
    skips_absent_sites: bool = False
    withholds_tables: bool = False
    database: str = ""
    force: bool = False


def read_alter_cluster(reader: UtilityReader) -> AlterCluster:
    """The statement behind its first two words.

    Raises:
        ProgrammingError: something else follows (42601).
    """
    if action := reader.accept_phrase(("DETACH", "STOP", "FORCE RECOVERY")):
        return AlterCluster(action)
    if reader.accept("upgrade"):
        skips = reader.accept("skip", "absent", "sites")
        return AlterCluster("UPGRADE", skips_absent_sites=skips, withholds_tables=reader.accept("withhold", "tables"))
    if reader.accept("attach"):
        return AlterCluster("ATTACH", reader.accept("discard", "local", "changes"))
    if reader.accept("join"):
        cluster_id = _read_cluster_id(reader)
        return AlterCluster("JOIN", reader.accept("discard", "local", "changes"), cluster_id=cluster_id)
    if reader.accept("remove", "node"):
        return AlterCluster("REMOVE NODE", node=reader.integer("a node id"))
    if reader.accept("admit", "site"):
        return AlterCluster("ADMIT SITE", admission=_read_admission(reader))
    if reader.accept("node"):
        node = reader.integer("a node id")
        reader.expect("rank")
        return AlterCluster("NODE RANK", node=node, rank=reader.integer("a rank"))
    if reader.accept("transfer"):
        for word in ("leadership", "to", "node"):
            reader.expect(word)
        return AlterCluster("TRANSFER LEADERSHIP", node=reader.integer("a node id"))
    if reader.accept("prefer"):
        reader.expect("leader")
        return AlterCluster("PREFER LEADER", nodes=() if reader.accept("none") else _read_nodes(reader))
    if reader.accept("move", "home"):
        reader.expect("of")
        database = reader.name("a database name")
        reader.expect("to", "node")
        node = reader.integer("a node id")
        return AlterCluster("MOVE HOME", node=node, database=database, force=reader.accept("force"))
    raise reader.error(
        expected="DETACH, ATTACH [DISCARD LOCAL CHANGES], JOIN, STOP, ADMIT SITE, REMOVE NODE, NODE id RANK, "
        "TRANSFER LEADERSHIP, PREFER LEADER, MOVE HOME, UPGRADE or FORCE RECOVERY"
    )


def _read_nodes(reader: UtilityReader) -> tuple[int, ...]:
    nodes = [reader.integer("a node id or NONE")]
    while reader.accept(","):
        nodes.append(reader.integer("a node id"))
    return tuple(dict.fromkeys(nodes))


def _read_admission(reader: UtilityReader) -> Admission:
    node_id, key = reader.integer("a node id"), ""
    reader.expect("as")
    role = reader.name("a role name")
    if reader.accept("key"):
        if (token := reader.token()) is None or token.kind is not TokenKind.STRING or not token.value:
            raise reader.error(expected="a public key in quotes")
        key = reader.take().value
    logins = [*SAME_LOGINS]
    if reader.accept("logins"):
        reader.expect("(")
        logins.clear()
        while not reader.accept(")"):
            if logins:
                reader.expect(",")
            logins.append(reader.name("a role name"))
    return Admission(node_id, key, role, tuple(dict.fromkeys(logins)), reader.accept("relay"))


def _read_cluster_id(reader: UtilityReader) -> int:
    token = reader.token()
    if token is None or token.kind is not TokenKind.STRING or not re.fullmatch("[0-9a-fA-F]{16}", token.value):
        raise reader.error(expected="a cluster id of 16 digits in quotes, as SHOW CLUSTER prints it")
    return int(reader.take().value, 16)
