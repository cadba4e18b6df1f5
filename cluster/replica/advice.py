"""The remedies that a node without a quorum names in what it waits for.

A forced recovery or a restore loses commits, and can split a running cluster. These rules therefore hold:

1. Silence proves nothing. A node that does not answer may be part of a running cluster.
2. Such a remedy is named only if the answers show that no cluster can be running.
3. It is not named while a missing voter is known to be alive.
4. While a voter is missing, the first remedy is to bring it back.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from exdbsql.cluster.core.configuration import named
from exdbsql.cluster.core.phases import ASKING, NORMAL, RECOVERING, WAITING
from exdbsql.cluster.core.raft import Core


class Contact(NamedTuple):
    """What the host knows about the connections, and the core does not.

    Attributes:
        silent: the connected nodes whose answer to a ping is overdue.
        half_connected: the nodes that are connected in one direction only. The value is the address that cannot be
            reached if it is the peer's, or None if it is this node's.
    """

    silent: frozenset[int]
    half_connected: Mapping[int, str | None]


FULL_CONTACT: Final = Contact(frozenset(), {})


def obstacles(core: Core, contact: Contact) -> list[str]:
    """A clause for each address that keeps a running node from connecting."""
    half = contact.half_connected
    clauses = [f"node {i} is running, but this node cannot reach it at {half[i]}" for i in sorted(half) if half[i]]
    if callers := [node_id for node_id, addr in half.items() if addr is None]:
        clauses.append(
            f"this node reaches {named(callers)}, but no connection comes back to its own address {core.me.addr}: "
            "open that address in the firewall, or advertise one that the others can reach"
        )
    return clauses


def advice(core: Core, contact: Contact) -> str:
    """The remedy for a node without a quorum, or "" if the evidence supports none."""
    return _founding_advice(core, contact) if core.phase == WAITING else _recovery_advice(core, contact)


def _founding_advice(core: Core, contact: Contact) -> str:
    unproven = set(core.bootstrap.may_hold_data()) if core.bootstrap.waits_for_all() else set()
    if not unproven or unproven & {*core.bootstrap.facts, *contact.half_connected}:
        return ""
    text = "every listed node must answer that it is empty: start them all, check the network, and read their logs"
    listed = core.own_list()
    if 2 * sum(core.known[i].rank for i in unproven) >= sum(core.known[i].rank for i in listed):
        return text
    return (
        f'{text}; only if one is lost for good, restore a backup, take it out of every list, or set founding = "quorum"'
    )


def _recovery_advice(core: Core, contact: Contact) -> str:
    members, rule = core.configuration, core.rule
    voters = {one.node_id for one in members.members if one.rank or rule.callback is not None}
    phases = {i: phase for i, phase in core.bootstrap.told.items() if i in voters and i not in contact.silent}
    phases[core.id] = core.phase
    empty = {i for i, phase in phases.items() if phase in (WAITING, ASKING)}
    recovering = {i for i, phase in phases.items() if phase == RECOVERING}
    holders = {i for i, phase in phases.items() if phase == NORMAL}
    missing = voters - phases.keys()
    if not (holders and voters & (empty | recovering)) or not missing.isdisjoint(contact.half_connected):
        return ""
    others = voters - empty - {core.id}
    if rule.is_half(members, holders) or (others - recovering and rule.is_quorum(members, others)):
        return ""
    holders = holders & voters or holders
    if len(holders) > 1:
        place = f'only one of {named(holders)}: the one with the highest "log: applied here" in SHOW CLUSTER'
    else:
        place = "this node" if core.id in holders else named(holders)
    reason = (
        f"start {named(missing)}, restart a process that hangs, or repair the network; "
        "only if no other member can return with its data,"
        if missing
        else "all voters answer, and too few of them have their data:"
    )
    return f"{reason} run ALTER CLUSTER FORCE RECOVERY on {place}"
