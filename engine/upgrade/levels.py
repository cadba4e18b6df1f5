"""The rules under which the log entries of each feature level are applied.

An entry must have the outcome that the release which wrote it has acknowledged, on every node and in every replay.
"""

from typing import Final

from exdbsql.engine.database import Database
from exdbsql.engine.log.features import EntryRules
from exdbsql.engine.upgrade import index_rules

STORED_READS: Final = 3
"""From this level, the record of a pending SERIALIZABLE commit lists its node-local reads."""


def use_level(database: Database, level: int) -> None:
    """Apply the following entries under the rules of `level`. The caller holds the commit lock."""
    index_rules.use_level(database, level)
    database.sequences.has_versions = level >= 2
    database.certification.claims.are_required = level >= 3
    database.features.rules = EntryRules(
        stores_columns=level >= 2,
        has_keys=level >= 3,
        records_layouts=level >= 3,
        has_ranges=level >= 3,
        casts_references=level >= 4,
        marks_redefinitions=level >= 5,
        weighs_commits=level >= 5,
        lists_replaced=level >= 6,
    )
    if 0 < level < 6:  # A new cluster goes from level 0 to its first one.
        database.add_alias("postgres")
