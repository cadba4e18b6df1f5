"""Saves the schema version that each site has reported, so that a restarted node still knows it for an offline site."""

import json
import logging
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.common.schedule import Schedule
from exdbsql.daemon.generated_files import replace_file
from exdbsql.database.database import Database

log = logging.getLogger("exdbsql")

SAVE_S: Final = 1.0


class SiteSchemas(Schedule):
    """Keeps `Statistics.site_schemas` and a file in `folder` up to date. Only monitoring uses them."""

    def __init__(self, database: Database, folder: Path) -> None:
        super().__init__("site schemas", SAVE_S)
        assert database.replication is not None
        self._statistics, self._node = database.statistics, database.replication.node
        self._path = folder / f"node-{self._node.node_id}.sites.json"
        self._saved = _read(self._path)
        self._has_failed = False

    def run_once(self) -> bool:
        """Write the file if a version has changed."""
        if not (cluster := self._node.status().cluster):
            return True
        versions = dict(self._saved.get(cluster, {}))  # The versions of another cluster are not comparable.
        for site, report in self._node.member_progress.reports.items():
            if report.schema_version is not None:
                versions[site] = report.schema_version
        self._statistics.site_schemas = versions
        if versions != self._saved.get(cluster, {}):
            try:
                replace_file(self._path, json.dumps({cluster: versions}))
            except OSError as error:
                if not self._has_failed:
                    log.warning("cannot save the schema versions of the sites in %s: %s", self._path, error)
                self._has_failed = True
                return False
            self._saved, self._has_failed = {cluster: versions}, False
        return True


def _read(path: Path) -> dict[int, dict[int, int]]:
    """The versions by cluster ID and site. Without a readable file, they are unknown."""
    with suppress(OSError, ValueError, TypeError, AttributeError):
        found = json.loads(path.read_bytes()).items()
        return {int(cluster): {int(site): int(at) for site, at in sites.items()} for cluster, sites in found}
    return {}
