"""Finds the ID of a node that starts with ``--join``. The first rule that applies decides:

1. The membership file in its directory has the ID.
2. A listed node names the ID that the log has assigned to its address (cluster/core/node_ids.py).
3. A listed node has a member with its address. The node is then an emptied member, and recovers under R6.
4. No listed node knows a cluster, and the node is a founder. Its ID is its position in the list. That ID is
   provisional, because a cluster may appear that has another one for the address.
5. The node waits.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from exdbsql.cluster.core.configuration import Member
from exdbsql.cluster.core.node_ids import IdRequest
from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.replica.membership_file import MembershipFile
from exdbsql.cluster.transport.discover import Discovery, ask_who_is_there
from exdbsql.common.address import Address
from exdbsql.daemon.generated_files import invalid
from exdbsql.schema.errors import Error
from exdbsql.schema.files import strict_paths
from exdbsql.schema.threads.supervisor import PROCESS

_ANSWER_MS: Final = 3000


@dataclass(frozen=True, slots=True)
class Identity:
    """A node's ID, and the members of its cluster as far as it knows them."""

    node_id: int
    members: tuple[Member, ...] = ()
    is_provisional: bool = False

    @property
    def listed(self) -> Member | None:
        """This node's entry in the member list."""
        return next((member for member in self.members if member.node_id == self.node_id), None)

    def nodes(self, own: Address, founders: Sequence[Address]) -> list[dict[str, object]]:
        """The value of ``cluster.nodes``: this node and the voters.

        A founder's address that no member has may be the new one of the member with that position.
        """
        listed = [str(one) for one in founders]
        if self.is_provisional:
            return [{"addr": addr} for addr in listed]
        known = {one.node_id: (one.addr, one.rank) for one in self.members if one.rank and one.addr != str(own)}
        known[self.node_id] = str(own), 1 if self.listed is None else self.listed.rank
        unclaimed = set(listed) - {addr for addr, _ in known.values()}
        for position, addr in enumerate(listed):
            is_movable = position != self.node_id and position in known and known[position][0] not in listed
            if is_movable and addr in unclaimed:
                known[position] = addr, known[position][1]
        entries = (known.get(node_id, ("", 0)) for node_id in range(max(known) + 1))
        return [{"addr": addr, "qrank": rank} for addr, rank in entries]


def stored_identity(folder: Path) -> Identity | None:
    """Rule 1. Raises Error if the directory has the files of several nodes, or an unreadable one."""
    names = (
        re.fullmatch(r"node-(\d+)\.marker\.json", path.name, re.ASCII) for path in strict_paths.glob(folder, "node-*")
    )
    node_ids = sorted(int(name[1]) for name in names if name)
    if len(node_ids) > 1:
        raise invalid(f"directory {folder} belongs to the nodes {node_ids}", "Each node needs a directory of its own.")
    for node_id in node_ids:
        file = MembershipFile(folder, node_id)
        if marker := file.read() or file.read_left():
            former = (one for one in marker.outgoing or () if one.node_id == node_id)
            return Identity(node_id, _unique([*former, *marker.members]))
    return None


def ask_for_identity(own: Address, founders: Sequence[Address], credentials: ClusterParams) -> Identity | str:
    """Ask each founder once. Return the identity under the rules 2 to 4, or the reasons to wait."""
    request = IdRequest(str(own), founders.index(own) if own in founders else len(founders), len(founders))

    answers: dict[Address, Discovery | str] = {one: f"{one} was not asked" for one in founders if one != own}

    def ask(founder: Address) -> None:
        try:
            answers[founder] = ask_who_is_there(
                str(founder),
                _ANSWER_MS,
                credentials.tcp.ssl_params,
                credentials.secret,
                id_request=request,
                of_any_account=not credentials.secret_required,
            )
        except Error as error:
            answers[founder] = error.message

    for thread in [PROCESS.start("discovery", ask, founder) for founder in answers]:
        thread.join()
    clustered = [one for one in answers.values() if isinstance(one, Discovery) and one.cluster and one.members]
    if len(ready := {one.cluster for one in clustered if isinstance(one.assigned, int)}) > 1:
        return f"the listed nodes belong to different clusters: {', '.join(f'{one:016x}' for one in sorted(ready))}"
    for answer in clustered:
        if isinstance(answer.assigned, int):
            return Identity(answer.assigned, _members(answer))
    for answer in clustered:
        for member in answer.members:
            if member.addr == request.addr:
                return Identity(member.node_id, _members(answer))
    if own in founders and not clustered:
        return Identity(request.wanted, is_provisional=True)
    return "; ".join(_reason(founder, answer) for founder, answer in answers.items())


def _members(answer: Discovery) -> tuple[Member, ...]:
    return tuple(Member(one.node_id, one.addr, one.qrank) for one in answer.members)


def _unique(members: Iterable[Member]) -> tuple[Member, ...]:
    return tuple({member.node_id: member for member in members}.values())


def _reason(founder: Address, answer: Discovery | str) -> str:
    if isinstance(answer, str):
        return answer
    return f"{founder} answers: {answer.assigned or 'it runs a release before 0.5.0'}"
