"""The data outside exdbsql on which results depend: time zones, libraries, Unicode and the platform's mathematics.

A process keeps each source as it first read it, so an expression has one result until the process ends. A `Stamp`
describes the sources that a process has read. Another process with the same sources computes the same results.
"""

import hashlib
import platform
import sys
import zoneinfo
from collections.abc import Iterable
from functools import lru_cache
from importlib import resources
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.faults import Fault, classify
from exdbsql.schema.files.loads import cached_load, exposing_shortage

Stamp = tuple[tuple[str, ...], bytes]
"""The names of sources, and one digest of their versions."""

RESULTS_VERSION: Final = 4
"""Raise this when a release corrects the result of an immutable function."""

_ZONE_NAMES: Final = "zones"
_versions: Final[dict[str, str]] = {}


@cached_load
def zone(key: str) -> zoneinfo.ZoneInfo:
    """The zone with an IANA name. It raises the errors of `ZoneInfo`."""
    found = zoneinfo.ZoneInfo.no_cache(key)
    files = (Path(folder, key) for folder in zoneinfo.TZPATH)
    file = next(filter(strict_paths.is_file, files), None) or resources.files("tzdata.zoneinfo").joinpath(key)
    _versions[f"zone {key}"] = hashlib.sha256(file.read_bytes()).hexdigest()
    return found


@cached_load
def zone_names() -> dict[str, str]:
    """The names of the time zone database, by their lower-case form."""
    with exposing_shortage():
        names = sorted(zoneinfo.available_timezones() - {"localtime"})
    _versions[_ZONE_NAMES] = " ".join(names)
    return {name.lower(): name for name in names}


def has_read_zone_names() -> bool:
    """Whether `zone_names` has been called."""
    return _ZONE_NAMES in _versions


@cached_load
def note_library(name: str) -> None:
    """Record the code of a package, without importing it. Call this when the package is first used."""
    spec, digest = find_spec(name), hashlib.sha256()
    for folder in (spec and spec.submodule_search_locations) or ():
        for file in sorted(strict_paths.glob(Path(folder), "*.py")):
            digest.update(file.read_bytes())
    _versions[f"library {name}"] = digest.hexdigest()


@cached_load
def icu_libraries() -> tuple[str, ...]:
    """The file names of the system's ICU libraries. They include the major version, which determines sort keys."""
    from ctypes.util import find_library  # The import is slow, and few programs need it.

    with exposing_shortage(5):  # The search starts a process with pipes.
        found = tuple(filter(None, map(find_library, ("icui18n", "icucore"))))
    _versions["icu"] = " ".join([*found, platform.mac_ver()[0]])
    return found


def stamp(with_zones: bool) -> Stamp:
    """Describe the sources of all results so far, or of those that need no time zone."""
    names = tuple([name for name in tuple(_versions) if with_zones or not name.startswith("zone")])
    return names, _digest(names)


def matches(other: Stamp) -> bool:
    """Whether this process has the sources of another one's stamp."""
    return _digest(other[0]) == other[1]


@lru_cache(64)
def _digest(names: tuple[str, ...]) -> bytes:
    _read(names)
    return hashlib.blake2b(repr((_system(), [*map(_versions.get, names)])).encode(), digest_size=8).digest()


@cached_load
def _system() -> tuple[object, ...]:
    return RESULTS_VERSION, sys.version_info[:2], sys.platform, platform.machine(), platform.libc_ver()


def _read(names: Iterable[str]) -> None:
    for name in names:
        kind, _, key = name.partition(" ")
        if kind == "zone":
            try:
                zone(key)
            except (zoneinfo.ZoneInfoNotFoundError, OSError, ValueError) as problem:
                if classify(problem) is Fault.NO_DESCRIPTOR:
                    raise
        elif kind == "library" and key.isidentifier():
            note_library(key)
        elif kind == "icu":
            icu_libraries()
        elif kind == _ZONE_NAMES:
            zone_names()
