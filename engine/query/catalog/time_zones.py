"""Builds ``pg_timezone_names`` and ``pg_timezone_abbrevs``. Offsets are those of the present moment."""

from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

from exdbsql.engine.query.catalog.source import CatalogSource, Rows
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.time_zones import ABBREVIATIONS, SUMMER_ABBREVIATIONS, named_zone
from exdbsql.schema.versioning.outside_data import zone_names


def _offset(now: datetime) -> Interval:
    return Interval(microseconds=(now.utcoffset() or timedelta()) // timedelta.resolution)


def pg_timezone_names(source: CatalogSource, transaction: object) -> Rows:
    """The zones of the IANA database."""
    clocks = {name: datetime.now(ZoneInfo(name)) for name in sorted(zone_names().values())}
    return [(name, now.tzname(), _offset(now), bool(now.dst())) for name, now in clocks.items()]


def pg_timezone_abbrevs(source: CatalogSource, transaction: object) -> Rows:
    """The abbreviations that input accepts."""
    for name in sorted(ABBREVIATIONS):
        now = datetime.now(named_zone(name))
        yield name.upper(), _offset(now), name in SUMMER_ABBREVIATIONS or bool(now.dst())
