"""The schedules that ``exdbsql init --sites`` appends to the configurations of a hub and its sites."""

import re
from pathlib import Path
from typing import Final

from exdbsql.daemon.config import check_config, file_error, read_config
from exdbsql.schema.files.encodings import read_text

SAMPLE_SCHEMA: Final = """\
-- The start-up schema. It must be the same on all nodes. Make later changes with DDL on the hub.

-- Sites collect readings and ship them to the hub.
CREATE DISTRIBUTED TABLE reading (
    id    bigserial PRIMARY KEY,
    site  integer NOT NULL,
    taken timestamptz NOT NULL DEFAULT now(),
    value integer NOT NULL
) WITH (strict_conflicts = true);

-- The hub sets prices. Each site fetches the rows with its node ID.
CREATE DISTRIBUTED TABLE price (
    site    integer,
    product text,
    cents   integer NOT NULL,
    PRIMARY KEY (site, product)
);
"""

_SAMPLE: Final = """\
[[scatter]]
name = "ship"
tables = ["reading"]
nodes = {hub}
interval = "10s"

[[gather]]
name = "fetch"
tables = ["price"]
where = "site = $1"  # $1 is this site's node ID
nodes = {hub}
interval = "10s"

[[evict]]
name = "evict"
tables = ["reading"]
where = "taken < now() - interval '1 day'"
nodes = {hub}  # a row stays until all of these nodes have stored it
interval = "1min"
"""

_HUB: Final = """\
[[gather]]  # each node of the hub gets the DISTRIBUTED rows of the others
name = "hub"
all_databases = true
nodes = {hub}
interval = "10s"
"""

_SECTIONS: Final = ("scatter", "gather", "evict")


def sample_schedules(hub: list[int]) -> str:
    """A site's schedules for the sample schema. `hub` has the IDs of the voters."""
    return _SAMPLE.format(hub=hub)


def hub_schedules(hub: list[int]) -> str:
    """A voter's schedules."""
    return _HUB.format(hub=hub) if len(hub) > 1 else ""


def read_schedules(path: Path, hub: list[int]) -> str:
    """Check a file with the schedules of a site, and return its text with the comments. Raises InterfaceError."""
    values = read_config(path)
    if not values:
        raise file_error(path, "the file has no schedule")
    text = read_text(path)
    # A key before the first header would become a part of the section after which the text is appended.
    if values.keys() - _SECTIONS or not re.match(r"(?>\s|#.*)*+\[", text):
        raise file_error(path, "the schedules of a site can only have [[scatter]], [[gather]] and [[evict]] sections")
    check_config(_minimal_config(max(hub, default=0) + 1) | values, path)
    for kind, sections in values.items():
        for place, section in enumerate(sections):
            if "nodes" not in section or not set(section["nodes"]) <= set(hub):
                raise file_error(path, f"{kind}[{place}].nodes: a site reaches only the hub; write nodes = {hub}")
    return text.rstrip() + "\n"


def _minimal_config(node_id: int) -> dict[str, object]:
    """The required sections, without which schedules cannot be checked."""
    nodes = [{"addr": f"localhost:{other + 1}"} for other in range(node_id + 1)]
    return {
        "database": {"name": "exdb", "schema": "schema.sql", "is_disk": True},
        "cluster": {"nodeId": node_id, "nodes": nodes},
    }
