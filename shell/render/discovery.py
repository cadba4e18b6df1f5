"""The table that ``exdbsql discover`` writes."""

from collections.abc import Iterator, Sequence

from exdbsql.cluster.information import NodeInfo
from exdbsql.shell.render.formats import render
from exdbsql.shell.render.local_result import columns
from exdbsql.shell.render.settings import Settings
from exdbsql.shell.render.tables import Look


def lines_for(members: Sequence[NodeInfo], *, people: bool) -> Iterator[str]:
    """A table for people, tab-separated values for programs."""
    rows = [(member.node_id, member.addr, member.qrank) for member in members]
    settings = Settings(format="table" if people else "tsv")
    heads = columns(("node_id", "integer"), ("addr", "text"), ("qrank", "integer"))
    return render(heads, rows, settings, Look(unicode=people), terminal_width=0)
