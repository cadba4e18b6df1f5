"""The activation of feature level 6 takes the withheld tables from confined sites (:mod:`.site_log`)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from exdbsql.engine.database import Database as Engine
from exdbsql.engine.txn.system.commands import SWEEP
from exdbsql.replication.site_log import tables_for_sites
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.lexer.stored_names import split_name
from exdbsql.schema.model.objects.system_tables import LARGE_OBJECTS
from exdbsql.schema.model.withheld_tables import replicated_tables
from exdbsql.schema.sqlstate import OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.types.codec import pack

if TYPE_CHECKING:
    from exdbsql.replication.replicator import Replication


def refuse_losses(engine: Engine) -> None:
    """Raise 55000 if the activation would take tables from a site, whose triggers and views may read them."""
    names = {LARGE_OBJECTS.id: "the large objects"}
    for table in replicated_tables(engine.dictionary):
        database, *rest = split_name(table.name)
        names[table.id] = ".".join([database or engine.name, *rest])
    sites_by_loss: dict[str, list[str]] = {}
    for site, given in sorted(tables_for_sites(engine).items()):
        lost = ", ".join(sorted(names[one] for one in names.keys() - given))
        if lost and not engine.dictionary.access.admissions[site].removed:
            sites_by_loss.setdefault(lost, []).append(str(site))
    if sites_by_loss:
        raise OperationalError(
            "confined sites would lose the REPLICATED tables that their roles may not read in full",
            sqlstate=OBJECT_NOT_IN_PREREQUISITE_STATE,
            detail="\n".join(
                f"{'Sites' if len(sites) > 1 else 'Site'} {', '.join(sites)} would lose {lost}."
                for lost, sites in sites_by_loss.items()
            ),
            hint="Add WITHHOLD TABLES to the statement. Then grant SELECT at once on those that the sites need.",
        )


def send_first_result(engine: Engine, replication: Replication) -> None:
    """Log a command without effect, because a site gives up its withheld tables at the first result that it gets."""
    is_needed = engine.dictionary.access.admissions and not replication.confined
    if is_needed and isinstance(outcome := replication.ask(pack([SWEEP, []])), Error):
        raise outcome
