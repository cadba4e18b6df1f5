"""Time zones by abbreviation, by name and by offset (PostgreSQL's manual, section 8.5.3). Case is ignored."""

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from exdbsql.schema.errors import DataError, invalid_argument
from exdbsql.schema.files.loads import cached_load
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.versioning import outside_data
from exdbsql.schema.versioning.overrides import overridable

_HOURS_EAST: Final[dict[float, str]] = {
    -10: "hst taht",
    -9.5: "mart",
    -9: "akst gamt",
    -8: "akdt pst",
    -7: "mst pdt",
    -6: "cst galt mdt",
    -5: "act cdt cot est pet",
    -4: "amt ast bot edt",
    -3.5: "nft nst",
    -3: "adt bra brt clst gft pmst pyst uyt wgt",
    -2.5: "ndt",
    -2: "brst fnt pmdt uyst wgst",
    -1: "azot egt fnst",
    0: "azost egst gmt uct ut utc wet z zulu",
    1: "bst cet met mez wat wetdst",
    2: "bdst cest cetdst eet ist mest mesz metdst sast",
    3: "eat eest eetdst fet idt",
    3.5: "irt",
    4: "msd mut ret sct",
    4.5: "aft",
    5: "must mvt pkt tft tjt uzt",
    5.75: "npt",
    6: "almt bdt btt kgst pkst uzst xjt yekst",
    6.5: "mmt",
    7: "almst cxt ict wast",
    8: "awst bnt bort cct hkt myt pht wadt",
    8.75: "acwst",
    9: "awsst jayt jst kst pwt ulast wdt",
    9.5: "acst cast",
    10: "aest chut ddut kdt ligt mpt pgt trut yapt",
    10.5: "acdt acsst cadt lhst sadt",
    11: "aedt aesst pont vut",
    12: "fjt gilt mht nzst nzt tvt wakt wft",
    12.75: "chast",
    13: "fjst nzdt tot",
    13.75: "chadt",
}
"""Abbreviations that mean one offset in every season."""
_PLACES: Final = {
    "America/Argentina/Buenos_Aires": "art arst",
    "America/Asuncion": "pyt",
    "America/Caracas": "vet",
    "America/Guyana": "gyt",
    "America/Santiago": "clt",
    "Antarctica/Davis": "davt",
    "Antarctica/Mawson": "mawt",
    "Asia/Anadyr": "anast anat",
    "Asia/Ashgabat": "tmt",
    "Asia/Baku": "azst azt",
    "Asia/Bishkek": "kgt",
    "Asia/Colombo": "lkt",
    "Asia/Irkutsk": "irkst irkt",
    "Asia/Kamchatka": "petst pett",
    "Asia/Krasnoyarsk": "krast krat",
    "Asia/Magadan": "magst magt",
    "Asia/Novosibirsk": "novst novt",
    "Asia/Omsk": "omsst omst",
    "Asia/Singapore": "sgt",
    "Asia/Tbilisi": "gest get",
    "Asia/Ulaanbaatar": "ulat",
    "Asia/Vladivostok": "vlast vlat",
    "Asia/Yakutsk": "yakst yakt",
    "Asia/Yekaterinburg": "yekt",
    "Asia/Yerevan": "amst",
    "Atlantic/Stanley": "fkst fkt",
    "Australia/Lord_Howe": "lhdt",
    "Europe/Moscow": "msk",
    "Europe/Volgograd": "volt",
    "Indian/Chagos": "iot",
    "Pacific/Easter": "easst east",
    "Pacific/Fakaofo": "tkt",
    "Pacific/Kiritimati": "lint",
    "Pacific/Kosrae": "kost",
    "Pacific/Niue": "nut",
    "Pacific/Rarotonga": "ckt",
}
"""Abbreviations whose offset has changed over the years. They follow the clocks of a place."""
_OFFSET_OF: Final = {name: hours for hours, names in _HOURS_EAST.items() for name in names.split()}
_PLACE_OF: Final = {name: place for place, names in _PLACES.items() for name in names.split()}
_USUAL_NAME: Final = re.compile(r"UTC|(?!Posix/|Right/)[A-Z][a-z]+(?:[/_][A-Z][a-z]+)+")
ABBREVIATIONS: Final = (*_OFFSET_OF, *_PLACE_OF)
_SUMMER: Final = """
acdt acsst adt aedt aesst akdt almst awsst azost bdst brst bst cadt cdt cest cetdst chadt clst edt eest eetdst egst
fjst fnst idt kdt kgst mdt mest mesz metdst msd must ndt nzdt pdt pkst pmdt pyst sadt ulast uyst uzst wadt wdt wetdst
wgst yekst
"""
SUMMER_ABBREVIATIONS: Final = _SUMMER.split()
_POSIX: Final = re.compile(r"(?:[a-z]*|<[^>]*>)([+-]?)(\d\d?)(?::([0-5]?\d)(?::([0-5]?\d))?)?", re.ASCII)
_OFFSET: Final = re.compile(r"([+-])\s*(\d{1,9})(?::(\d{0,9})(?::(\d{0,9}))?)?", re.ASCII)
_LARGEST_OFFSET_HOURS: Final = 15
_INVALID_TIME_ZONE_DISPLACEMENT: Final = "22009"


class StandardTime(tzinfo):
    """The time of a place without daylight saving time."""

    def __init__(self, key: str) -> None:
        self._place = outside_data.zone(key)

    def utcoffset(self, moment: datetime | None) -> timedelta:
        moment = moment or datetime.max
        with suppress(OverflowError):  # a skipped or repeated time takes the offset after the change
            moment = localized(moment.replace(tzinfo=None), self._place).astimezone(self._place)
        return self.standard_offset(moment)

    def fromutc(self, moment: datetime) -> datetime:
        return moment + self.standard_offset(moment.replace(tzinfo=UTC).astimezone(self._place))

    def standard_offset(self, moment: datetime) -> timedelta:
        return (self._place.utcoffset(moment) or timedelta()) - (self._place.dst(moment) or timedelta())

    def dst(self, moment: datetime | None) -> timedelta:
        return timedelta()

    def tzname(self, moment: datetime | None) -> None:
        return None


@cached_load
def iana_zone(name: str) -> ZoneInfo:
    """The zone with an IANA name. It raises the errors of `ZoneInfo`.

    A zone that a stored value can depend on must come from `outside_data.zone`, which records the zone's version.
    """
    return ZoneInfo(name)


def iana_name(name: str) -> str | None:
    """The spelling of a name in the time zone database. The usual one is found without reading all of its files."""
    if not outside_data.has_read_zone_names() and _USUAL_NAME.fullmatch(name):  # An unknown name stays unknown.
        with suppress(ZoneInfoNotFoundError, OSError, ValueError):
            return iana_zone(name).key
    return outside_data.zone_names().get(name.lower())


@overridable
@text_cache(256)
def find_zone(name: str) -> tzinfo | None:
    """The zone of an abbreviation, an IANA name or a POSIX offset (``UTC+3``, where west is positive); else None."""
    spelled, name = name, name.lower()
    if name in _OFFSET_OF:
        return timezone(timedelta(hours=_OFFSET_OF[name]))
    if posix := _POSIX.fullmatch(name):
        west = timedelta(hours=int(posix[2]), minutes=int(posix[3] or 0), seconds=int(posix[4] or 0))
        return None if west.days else timezone(west if posix[1] == "-" else -west)
    key = _PLACE_OF.get(name) or iana_name(spelled)
    if key is None:
        return None
    return StandardTime(key) if name == "msk" else outside_data.zone(key)


@overridable
def named_zone(name: str) -> tzinfo:
    """As `find_zone`; an unknown name is a DataError (22023)."""
    zone = find_zone(name)
    if zone is None:
        raise invalid_argument(f'time zone "{shortened(name)}" not recognized', hint="e.g. Europe/Berlin, UTC")
    return zone


def offset_zone(text: str) -> timezone | None:
    """The zone of an ISO 8601 offset (``+05:30``, ``-0800``, where east is positive); None for other text.

    Raises:
        DataError: 22009, the offset is out of range.
    """
    found = _OFFSET.fullmatch(text)
    if found is None:
        return None
    hours, minutes, seconds = (int(part or 0) for part in found.groups()[1:])
    if found[3] is None and len(found[2]) > 2:
        hours, minutes = divmod(hours, 100)
    if hours > _LARGEST_OFFSET_HOURS or minutes > 59 or seconds > 59:
        raise DataError(f'time zone displacement out of range: "{text}"', sqlstate=_INVALID_TIME_ZONE_DISPLACEMENT)
    east = timedelta(hours=hours, minutes=minutes, seconds=seconds)
    return timezone(-east if found[1] == "-" else east)


def localized(value: datetime, zone: tzinfo) -> datetime:
    """A local time with its offset in `zone`. A time that the clocks skip or repeat is the later of its two readings."""
    offsets = (zone.utcoffset(value.replace(fold=fold)) or timedelta() for fold in (0, 1))
    return value.replace(tzinfo=timezone(min(offsets)), fold=0)
