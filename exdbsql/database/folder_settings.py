"""The options with which a folder is opened, and the file in which it records those that must last.

The file has the options of a cluster node and the archive, and no secrets. A start that omits them uses the recorded
ones, so a node never opens standalone or without its archive. The file names its folder, because a copy must neither
join the original's cluster nor write to its archive.
"""

import json
import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, fields, replace
from datetime import timedelta
from pathlib import Path
from typing import Any, Final, Self

from exdbsql.backup.information import ArchiveParams, ArchiveUrl, WithoutArchive, archive_params, with_absolute_url
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, InterfaceError, InvalidParameterError, OperationalError
from exdbsql.schema.files.local_paths import local_path

RECORD: Final = "options.json"
NO_TLS_VARIABLE: Final = "EXDBSQL_CLUSTER_NO_TLS"
_CERTS_VARIABLE: Final = "EXDBSQL_CLUSTER_CERTS"
NODE_VARIABLES: Final = ("EXDBSQL_CLUSTER_JOIN", "EXDBSQL_CLUSTER_ADVERTISE", _CERTS_VARIABLE, NO_TLS_VARIABLE)
"""They stand for options, and for no keys of a configuration file."""
_SCHEMA_VARIABLE: Final = "EXDBSQL_DATABASE_SCHEMA"
OPTION_VARIABLES: Final = (*NODE_VARIABLES, "EXDBSQL_ARCHIVE_URL", _SCHEMA_VARIABLE)
_SECTIONS: Final = ("DATABASE", "SQL", "HTTP", "CLUSTER", "ARCHIVE", "BACKUP", "LOG", "SHUTDOWN")
_OF_NODE: Final = ("join", "advertise", "certs", "no_tls")
_UNRECORDED: Final = ("listen", "port", "http", "without_archive")
_PERIODS: Final = ("retention", "backup_interval", "interval")


@dataclass(frozen=True, slots=True)
class FolderSettings:
    """The options of `exdbsql.open` and ``serve DIR``. None stands for one that was not given. Paths are absolute.

    Attributes:
        schema, schema_file: the start-up schema as a text or as a path.
        join: the founders, separated by commas.
        http: the address of the status page, or "" for the default one.
    """

    schema: str | None = None
    schema_file: str | None = None
    join: str | None = None
    advertise: str | None = None
    certs: str | None = None
    no_tls: bool | None = None
    listen: str | None = None
    port: int | None = None
    http: str | None = None
    archive: ArchiveParams | None = None
    without_archive: WithoutArchive | None = None

    def to_wire(self) -> dict[str, Any]:
        """The given options as JSON values."""
        values = {one.name: getattr(self, one.name) for one in fields(self)}
        values["archive"] = self.archive and _archive_to_wire(self.archive)
        return {name: value for name, value in values.items() if value is not None}

    @classmethod
    def from_wire(cls, values: dict[str, Any]) -> Self:
        """The inverse of `to_wire`."""
        return replace(cls(**values), archive=_archive_from_wire(values["archive"]) if "archive" in values else None)

    def with_variables(self, environment: Mapping[str, str]) -> Self:
        """These options, with the missing ones from their variables. Raises InterfaceError."""
        texts = (environment.get(name, "").strip() or None for name in OPTION_VARIABLES)
        join, advertise, certs, no_tls, url, schema = texts
        given = replace(self, join=self.join or join, advertise=self.advertise or advertise)
        if schema and not (self.schema or self.schema_file):
            given = replace(given, schema_file=str(local_path(_SCHEMA_VARIABLE, schema).expanduser().absolute()))
        if (no_tls := (no_tls or "false").lower()) not in ("true", "false"):
            message = f"environment variable {NO_TLS_VARIABLE}: expected true or false, not {no_tls!r}"
            raise InterfaceError(message, sqlstate=sqlstate.INVALID_PARAMETER_VALUE)
        if not (self.certs or self.no_tls):
            certs = certs and str(local_path(_CERTS_VARIABLE, certs).absolute())
            given = replace(given, certs=certs, no_tls=no_tls == "true" or None)
        return replace(given, archive=self.archive or archive_params(url))

    @property
    def is_node(self) -> bool:
        """Whether any option of a cluster node is given."""
        return any(getattr(self, name) for name in _OF_NODE)

    def completed(self, folder: Path) -> Self:
        """These options with the recorded ones. Raises OperationalError if the file is unreadable."""
        try:
            record = json.loads((folder / RECORD).read_bytes())
            recorded = self.from_wire(record["options"]) if record["folder"] == str(folder) else type(self)()
        except FileNotFoundError, NotADirectoryError:
            return self
        except (OSError, ValueError, LookupError, TypeError) as problem:
            raise OperationalError(
                f"cannot read {folder / RECORD}: {problem}",
                sqlstate=sqlstate.IO_ERROR,
                hint="Remove the file, and give the options of the cluster and the archive again.",
            ) from problem
        given, names = self.to_wire(), list[str]()
        if self.join is None or _agrees("join", self.join, recorded.join):
            names = ["join", "advertise", *([] if self.certs or self.no_tls else ["certs", "no_tls"])]
        completed = replace(self, **{name: getattr(recorded, name) for name in names if name not in given})
        if self.archive is None and not self.without_archive:
            return replace(completed, archive=recorded.archive)
        if not isinstance(self.archive, ArchiveUrl) or recorded.archive is None:
            return completed
        if _location(url := given["archive"]["url"]) != _location(str(recorded.archive.url)):
            return completed
        return replace(completed, archive=replace(recorded.archive, url=url))  # A bare URL must not end the encryption.

    def record(self, folder: Path) -> None:
        """Store the lasting options of an open folder. Without the file, a start that lacks them is refused."""
        from exdbsql.schema.files.disk_sync import atomic_write

        path, recorded = folder / RECORD, type(self)().completed(folder)
        archive = recorded.archive if self.archive is None and self.without_archive == "pause" else self.archive
        lasting = type(self)(archive=archive, **{name: getattr(self, name) for name in _OF_NODE}).to_wire()
        if lasting != recorded.to_wire():
            with suppress(OSError):
                path.unlink(missing_ok=True)
                if lasting:
                    with atomic_write(path, folder / f"{RECORD}.new") as file:
                        file.write(json.dumps({"folder": str(folder), "options": lasting}, indent=2).encode())

    def omits(self, running: Self) -> bool:
        """Whether the running database has an option that a start with these would not have."""
        return any(getattr(self, name) is None and getattr(running, name) is not None for name in _UNRECORDED)

    def contradiction(self, running: Self, folder: Path) -> Error | None:
        """The error for a given option, other than the schema, that the running database does not have."""
        given, theirs = self.to_wire(), running.to_wire()
        if given.pop("without_archive", None) == "end":
            given.setdefault("archive", None)
        for name in given.keys() - {"schema", "schema_file"}:
            if not _agrees(name, given[name], theirs.get(name)):
                has = f"with {name}={theirs[name]!r}" if name in theirs else "without this option"
                return differing(name, folder, has)
        return None


def differing(option: str, folder: Path, how: str) -> Error:
    """The error for a process that contradicts the owner."""
    hint = "Give all processes the same options. To change one, stop them all."
    return InvalidParameterError(f"{option}: the database in {folder} is open {how}", hint=hint)


def configuring(environment: Mapping[str, str]) -> dict[str, str]:
    """The variables for keys of the configuration, without those that stand for an option."""
    prefixes = tuple(f"EXDBSQL_{section}_" for section in _SECTIONS)
    return {
        name: text
        for name, text in environment.items()
        if name.upper().startswith(prefixes) and name not in OPTION_VARIABLES
    }


def update_recorded_archive(folder: Path, archive: ArchiveParams | None) -> None:
    """Note a start that has changed or ended the archive, which a later one must not resume."""
    with suppress(OperationalError):  # A later start reports an unreadable file.
        if (recorded := FolderSettings().completed(folder)).archive is not None:
            replace(recorded, archive=archive).record(folder)


def _agrees(name: str, given: Any, running: Any) -> bool:
    if given and running and name == "join":
        return {one.strip() for one in given.split(",")} == {one.strip() for one in running.split(",")}
    if given and running and name == "archive":
        given, running = (one | {"url": _location(one["url"])} for one in (given, running))
        return bool(given.items() <= running.items())
    return bool(given == running)


def _location(url: str) -> str:
    """The same text for all spellings of an archive's URL or folder."""
    from exdbsql.backup.stores import is_url

    return url.rstrip("/") if is_url(url) else os.path.realpath(url)


def _archive_to_wire(archive: ArchiveParams) -> dict[str, Any]:
    """Omits the defaults. The URL of an archive never has credentials."""
    values = {one.name: value for one in fields(archive) if (value := getattr(archive, one.name)) != one.default}
    values |= {name: values[name].total_seconds() for name in _PERIODS if name in values}
    if keys := values.pop("recipients", None):
        values["recipients"] = [keys] if isinstance(keys, str) else [*keys]
    return values | {"url": str(with_absolute_url(archive).url)}


def _archive_from_wire(values: dict[str, Any]) -> ArchiveParams:
    periods: dict[str, Any] = {name: timedelta(seconds=values[name]) for name in _PERIODS if name in values}
    return ArchiveParams(**values | periods)
