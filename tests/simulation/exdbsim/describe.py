"""Formats messages and node states as single lines, for the simulator's traces and failures."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING

from exdbsql.cluster.core import messages as msg
from exdbsql.cluster.core.configuration import Configuration, Member
from exdbsql.cluster.core.entries import ENTRY_KINDS, FENCE, RECOVERY, Append, AppendReply, Entry, Propose
from exdbsql.cluster.core.messages import Message

if TYPE_CHECKING:
    from exdbsql.cluster.core.raft import Core


def short(number: int) -> str:
    """The last four hexadecimal digits of an id: enough to tell them apart by eye."""
    return f"{number & 0xFFFF:04x}" if number else "-"


def entry(e: Entry) -> str:
    """`term:kind of node.number`."""
    name = f"{e.term}:{ENTRY_KINDS[e.kind]}"
    if e.number:
        return f"{name} {e.node_id}.{e.number}"
    return f"{name} {e.node_id}/{short(e.incarnation)}" if e.kind in (RECOVERY, FENCE) else name


def members(some: tuple[Member, ...] | None) -> str:
    """`id=rank` of each."""
    return " ".join(f"{m.node_id}={m.rank}" for m in some or ())


def configuration(c: Configuration) -> str:
    """The list, and the one before it while a change is under way."""
    before = f" <- {members(c.outgoing)}" if c.outgoing is not None else ""
    return f"[{members(c.members)}{before} @{c.log_index}]"


def message(m: Message) -> str:
    """The kind, then what matters of the fields."""
    name = type(m).__name__
    if isinstance(m, msg.Hello):
        kind = "reply" if m.reply else "ask"
        return f"Hello {kind} {m.round} {m.phase} cluster {short(m.cluster)} i{short(m.incarnation)} {configuration(m.configuration)}"
    if isinstance(m, msg.Found):
        kind = "anew " if m.anew else ""
        return f"Found {kind}{short(m.cluster)} with i{short(m.receiver_incarnation)} [{members(m.members)}]"
    if isinstance(m, Append):
        entries = ", ".join(entry(e) for e in m.entries[:4]) + (f", … {len(m.entries)}" if len(m.entries) > 4 else "")
        return f"{name} t{m.term} after {m.prev_index}:{m.prev_term} [{entries}] commit {m.commit}"
    if isinstance(m, msg.Answer):
        return f"Answer i{short(m.asker_incarnation)} t{m.term} {configuration(m.configuration)}"
    if isinstance(m, Propose):
        return f"Propose {', '.join(str(p.number) for p in m.proposals[:6])} i{short(m.incarnation)}"
    if isinstance(m, msg.SnapshotChunk):
        return f"SnapshotChunk t{m.term} at {m.log_index}:{m.index_term} #{m.number}{' last' if m.last else ''}"
    if isinstance(m, msg.Watermarks):
        return f"Watermarks {' '.join(f'{w.node_id}={w.log_index}:{w.term}' for w in m.marks)}"
    if isinstance(m, msg.KnownQuorum):
        return f"KnownQuorum i{short(m.asker_incarnation)} [{members(m.members)}] of {configuration(m.configuration)}"
    if isinstance(m, msg.HealthReport):
        saves = f"{m.fastest_save_ms}/{m.latest_save_ms}"
        return f"HealthReport t{m.term} {m.state} saves {saves} ms {[*map(tuple, m.diagnoses)]}"
    fields = []
    for field, value in (asdict(m) if isinstance(m, AppendReply) else m._asdict()).items():
        if field == "cluster":
            continue
        if field.endswith("incarnation"):
            fields.append(f"{field.removesuffix('incarnation').rstrip('_') or 'of'} i{short(value)}")
        elif value is True:
            fields.append(field)
        elif value is False:
            fields.append(f"not {field}")
        elif isinstance(value, Member):
            fields.append(f"{value.node_id}={value.rank}")
        elif isinstance(value, tuple):
            fields.append(f"[{members(value)}]")
        else:
            fields.append(f"{field} {value}")
    return f"{name} {', '.join(fields)}"


def state(core: Core) -> str:
    """Phase, role, term, vote, log and commit of a node."""
    return (
        f"{core.phase} {core.role} t{core.term} voted {core.voted_for} leader {core.leader}"
        f" log {core.log.base_index}..{core.log.last_index}:{core.log.last_term} commit {core.commit}"
        f" applied {core.applied} {configuration(core.configuration)}"
    )
