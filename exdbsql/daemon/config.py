"""Reads and validates a node's TOML configuration.

Unknown keys are errors, because an ignored typo such as ``qrnak`` would surface only when a node fails. Each message
names the file, the key and the expected value.

The keys of ``[cluster]`` are the parameters of :class:`~exdbsql.cluster.parameters.ClusterParams`, except callbacks.
Paths are relative to the file. Environment variables override its keys (environment.py).
"""

import difflib
import logging
import os
import re
import stat
import tomllib
import unicodedata
from collections.abc import Callable, Iterator
from datetime import timedelta
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import (
    AfterValidator,
    BaseModel,
    ConfigDict,
    Field,
    SecretStr,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)

from exdbsql.backup.information import ArchiveParams, WithoutArchive
from exdbsql.cluster.core.messages import MAX_MEMBERS
from exdbsql.cluster.parameters import (
    MIN_SECRET_LENGTH,
    ClusterNodeParams,
    ClusterParams,
    ClusterWindow,
    NotifyCallback,
    TcpParameters,
    check_secret,
)
from exdbsql.cluster.transport.exposure import require_protection
from exdbsql.common.address import DEFAULT_HTTP_ADDRESS, Address, check_host_name, parse_address
from exdbsql.common.machine_memory import budget_bytes, size_bytes
from exdbsql.daemon.environment import apply_overrides
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.filters.constants import with_parameters
from exdbsql.schema import sqlstate as states
from exdbsql.schema.errors import Error, InterfaceError, InvalidParameterError
from exdbsql.schema.files.encodings import decode_file, read_text
from exdbsql.schema.files.local_paths import local_path, refuse_url
from exdbsql.schema.model.objects.table import StorageOption
from exdbsql.schema.syntax.parse import parse_expression
from exdbsql.server.drain import DEFAULT_TIMEOUT_S

log = logging.getLogger("exdbsql.cluster")


def _address_to_listen(text: str) -> str:
    return str(_checked(text, lowest_port=0))


def _address_of_node(text: str) -> str:
    if text.startswith("/"):  # a Unix socket, with socketDomain = "local"
        return text
    return str(_checked(text, lowest_port=1)) if text else ""


def _checked(text: str, lowest_port: int) -> Address:
    try:
        return parse_address(text, lowest_port=lowest_port)
    except InterfaceError as error:
        raise ValueError(error.message) from None


def _seconds(duration: str) -> int:
    found = re.fullmatch(r"([1-9][0-9]{0,4}) ?(s|min|h|d)", duration)
    if found is None:
        raise ValueError(f'expected a duration such as "30s", "15min", "6h" or "1d", not {duration!r}')
    return int(found[1]) * {"s": 1, "min": 60, "h": 3600, "d": 86400}[found[2]]


def _accepted_by(parse: Callable[[str], object]) -> AfterValidator:
    def check(text: str) -> str:
        parse(text)
        return text

    return AfterValidator(check)


def _local_path(text: str) -> str:
    try:
        refuse_url("", text)
    except InvalidParameterError as error:
        raise ValueError(f"{error.message.removeprefix(': ')}. {error.hint}") from None
    return text


Size = Annotated[str, _accepted_by(size_bytes)]
Duration = Annotated[str, _accepted_by(_seconds)]
LocalPath = Annotated[str, AfterValidator(_local_path)]
ListenAddress = Annotated[str, AfterValidator(_address_to_listen)]
NodeAddress = Annotated[str, AfterValidator(_address_of_node)]


class _Section(BaseModel):
    model_config = ConfigDict(extra="forbid", strict=True, frozen=True)


class DatabaseSection(_Section):
    """``[database]``: the schema and storage settings."""

    name: str = Field(min_length=1, max_length=63)
    schema_file: LocalPath = Field(alias="schema", min_length=1)
    state_dir: LocalPath | None = None
    is_disk: bool
    memory: Annotated[str, _accepted_by(budget_bytes)] | None = None
    db_segment_size: int = Field(default=0, ge=0)
    storage: StorageOption = "auto"
    table_budget: Size | None = None
    disk_cache: Size | None = None
    history_limit: Size | None = None
    without_archive: WithoutArchive | None = None
    is_debug: bool = False

    def storage_settings(self) -> StorageSettings:
        """The keys about the place of tables."""
        budget, cache = (None if size is None else size_bytes(size) for size in (self.table_budget, self.disk_cache))
        return StorageSettings(self.storage, budget, cache)


class SqlSection(_Section):
    """``[sql]``: the service for clients.

    `server_files` lets clients COPY from and to files of the node's machine.
    """

    listen: ListenAddress = "127.0.0.1:5500"
    allow_remote: bool = False
    auth: Literal["auto", "password", "trust"] | None = None
    admin_password: SecretStr | None = Field(default=None, strict=False)
    admin_password_file: LocalPath | None = None
    ssl_cert_file: LocalPath | None = None
    ssl_key_file: LocalPath | None = None
    require_ssl: bool = False
    use_stored_roles: bool = True
    authentication_timeout: float = Field(default=10.0, gt=0, le=3600)
    max_pending_connections: int = Field(default=256, ge=1, le=100_000)
    idle_in_transaction_session_timeout: int = Field(default=0, ge=0, lt=2**31)
    server_files: bool = False
    activity_scope: Literal["node", "cluster"] = "node"
    workers: int = Field(default=32, ge=1, le=1024)
    max_connections: int = Field(default=2000, ge=1, le=100_000)
    max_frame_size: int = Field(default=64 * 1024 * 1024, ge=64 * 1024, le=1024 * 1024 * 1024)

    @model_validator(mode="after")
    def _only_loopback(self) -> SqlSection:
        is_intended = self.allow_remote or self.auth or self.admin_password or self.admin_password_file
        if not is_intended and not parse_address(self.listen, lowest_port=0).is_loopback:
            raise ValueError(
                f"listen = {self.listen!r} is reachable from the network, but no authentication is configured; set "
                "admin_password_file, or set allow_remote = true to give full access to every host that can reach it"
            )
        return self

    @model_validator(mode="after")
    def _complete_tls(self) -> SqlSection:
        if bool(self.ssl_cert_file) != bool(self.ssl_key_file):
            raise ValueError("ssl_cert_file and ssl_key_file must be set together")
        if self.require_ssl and not self.ssl_cert_file:
            raise ValueError("require_ssl needs ssl_cert_file and ssl_key_file")
        return self


class HttpSection(_Section):
    """``[http]``: metrics, health checks and the status page. The login rules are those of ``[sql]``."""

    listen: ListenAddress = DEFAULT_HTTP_ADDRESS
    allowed_hosts: list[Annotated[str, AfterValidator(check_host_name)]] = []
    allow_cleartext_passwords: bool = False


class ShutdownSection(_Section):
    """``[shutdown]``: how a node drains after SIGTERM, in seconds."""

    delay: float = Field(default=0.0, ge=0, le=86_400)
    timeout: float = Field(default=DEFAULT_TIMEOUT_S, ge=0, le=86_400)


class _ScheduleSection(_Section):
    interval: Duration

    @property
    def interval_s(self) -> int:
        """The interval in seconds."""
        return _seconds(self.interval)


class BackupSection(_ScheduleSection):
    """``[backup]``: scheduled backups."""

    directory: LocalPath = Field(min_length=1)
    interval: Duration = "1d"
    keep: int = Field(default=7, ge=1)
    all_nodes: bool = True


class ArchiveSection(_Section):
    """``[archive]``: continuous archiving."""

    url: str = Field(min_length=1)
    retention: Duration = "7d"
    backup_interval: Duration = "1d"
    interval: Duration = "2s"
    recipients: list[str] = []

    def parameters(self, resolve: Callable[[str], Path]) -> ArchiveParams:
        """The same as an object for `open_database`; `resolve` locates a folder."""
        periods = self.retention, self.backup_interval, self.interval
        retention, backup_interval, interval = (timedelta(seconds=_seconds(one)) for one in periods)
        url = self.url if ":/" in self.url else resolve(self.url)
        return ArchiveParams(url, retention, backup_interval, self.recipients, interval=interval)


class _TablesSection(_ScheduleSection):
    name: str | None = Field(default=None, pattern=r"^[\w.-]+$", max_length=63)
    database: str | None = Field(default=None, min_length=1)
    tables: list[Annotated[str, Field(min_length=1)]] | None = None
    nodes: list[Annotated[int, Field(ge=0)]] | None = None
    interval: Duration = "1min"
    where: str | dict[str, str] | None = None

    @field_validator("tables", "nodes", mode="before")
    @classmethod
    def _is_filled_list(cls, value: object, info: ValidationInfo) -> object:
        if not isinstance(value, list) or not value:
            example = '["reading", "app.event"]' if info.field_name == "tables" else "[0, 2]"
            remedy = "" if cls is EvictSection else "; omit the key to mean all"
            raise ValueError(f"expected a list such as {example}, not {value!r}{remedy}")
        return value

    @field_validator("where", mode="before")
    @classmethod
    def _has_conditions(cls, value: object, info: ValidationInfo) -> object:
        for condition in value.values() if isinstance(value, dict) and value else [value]:
            _check_condition(condition)
        tables = info.data.get("tables")
        if isinstance(value, dict) and tables and (others := value.keys() - set(tables)):
            raise ValueError(f"{min(others)!r} is not listed in tables")
        return value


class ExchangeSection(_TablesSection):
    """One ``[[scatter]]`` or ``[[gather]]``. Without `tables` or `nodes`, it covers all of them."""

    on_conflict: Literal["error", "source", "target"] = "error"
    role: str | None = Field(default=None, min_length=1)
    all_databases: bool = False

    @model_validator(mode="after")
    def _chooses_tables_once(self) -> ExchangeSection:
        if self.tables and self.role:
            raise ValueError("role chooses the tables; omit either role or tables")
        if self.all_databases and (self.database or self.tables or isinstance(self.where, dict)):
            raise ValueError("all_databases cannot be combined with database, tables or filters by table")
        return self


class EvictSection(_TablesSection):
    """One ``[[evict]]``. It removes the rows that all `nodes` have received."""

    tables: list[Annotated[str, Field(min_length=1)]]
    nodes: list[Annotated[int, Field(ge=0)]]
    cascade: bool = False


def _check_condition(condition: object) -> None:
    """Check the syntax. The tables may not exist yet."""
    if not isinstance(condition, str) or not condition.strip():
        examples = '"site = 3", or one for each table such as { "shop.price" = "site = 3" }'
        raise ValueError(f"expected a condition such as {examples}, not {condition!r}")
    try:
        with_parameters(parse_expression(condition), [0])
    except Error as error:
        note = "; $1 is the ID of the receiving or evicting node" if {"{", "$"} & set(condition) else ""
        raise ValueError(f"invalid condition {condition!r}: {error.message}{note}") from None


class LogSection(_Section):
    """``[log]``: the format of the node's output, and the threshold of the slow-statement log in milliseconds."""

    format: Literal["text", "json"] = "text"
    min_duration_statement: int = Field(default=-1, ge=-1, lt=2**31)


class NodeSection(_Section):
    """One entry of ``cluster.nodes``; its place in the list is the node's id."""

    addr: NodeAddress
    qrank: int = Field(default=1, ge=0)


class WindowSection(_Section):
    """``[cluster.window]``: bytes, transactions, milliseconds."""

    bsize: int = Field(default=0, ge=0)
    length: int = Field(default=0, ge=0)
    timeout: int = Field(default=1, ge=0)


class ClusterSection(_Section):
    """``[cluster]``: the parameters of ClusterParams that a file can hold."""

    nodeId: int = Field(ge=0)
    nwtype: Literal["TCP"] = "TCP"
    nodes: list[NodeSection] = Field(min_length=1)
    nwparams: dict[str, Any] = Field(default_factory=dict)
    window: WindowSection = WindowSection()
    conn_pool_factor: int = Field(default=50, ge=1, le=100)
    sync_msg_objects: int = Field(default=100, ge=1)
    sync_msg_size: int = Field(default=0, ge=0)
    clusterSendBuf: int = Field(default=0, ge=0)
    clusterRecvBuf: int = Field(default=0, ge=0)
    mode_mask: int = Field(default=0, ge=0)
    listen: NodeAddress | None = None
    secret: str | None = Field(default=None, repr=False)
    secret_file: LocalPath | None = Field(default=None, min_length=1)
    fallback_secret_file: LocalPath | None = Field(default=None, min_length=1)
    secret_required: bool = True
    tls_required: bool = True
    hub_only: bool = False
    confined: bool = False
    election_timeout_ms: int = 1000
    stall_timeout_ms: int = 3000
    founding: Literal["all", "quorum"] | None = None

    @model_validator(mode="after")
    def _own_entry(self) -> ClusterSection:
        if self.nodeId >= len(self.nodes):
            raise ValueError(f"nodeId is {self.nodeId}, but nodes has {len(self.nodes)} entries (ids from 0)")
        if not self.nodes[self.nodeId].addr:
            raise ValueError(f"nodes[{self.nodeId}].addr, this node's own address, is empty")
        return self

    @field_validator("nwparams")
    @classmethod
    def _known_parameters(cls, nwparams: dict[str, Any]) -> dict[str, Any]:
        try:
            TcpParameters.from_mapping(nwparams)
        except InvalidParameterError as error:
            raise ValueError(_in_one_line(error).removeprefix("nwparams: ")) from None
        return nwparams

    @model_validator(mode="after")
    def _as_parameters(self) -> ClusterSection:
        """Apply the cluster's own checks. The secret's file is read later, so a placeholder stands for it."""
        secret = "-" * MIN_SECRET_LENGTH if self.secret is None and self.secret_file else self.secret
        section = self.model_copy(update=dict.fromkeys(_SECRET_FILES) | {"secret": secret})
        try:
            require_protection(section.parameters(resolve=lambda name: Path(name).absolute()))
        except InvalidParameterError as error:
            raise ValueError(_in_one_line(error)) from None
        return self

    def parameters(self, notify: NotifyCallback | None = None, resolve: Callable[[str], Path] = Path) -> ClusterParams:
        """The same as an object for `open_database`; `resolve` locates the secret and the TLS files."""
        values = {name: getattr(self, name) for name in _PASSED_ON}
        if self.secret is None and self.secret_file is not None:
            values["secret"] = _read_secret("secret_file", resolve(self.secret_file))
        if self.fallback_secret_file is not None:
            values["fallback_secret"] = _read_secret("fallback_secret_file", resolve(self.fallback_secret_file))
        return ClusterParams(
            nodes=[ClusterNodeParams(node.addr, node.qrank) for node in self.nodes],
            nwparams=self._resolved(resolve),
            window=ClusterWindow(self.window.bsize, self.window.length, self.window.timeout),
            notifyCallback=notify,
            **values,
        )

    def _resolved(self, resolve: Callable[[str], Path]) -> dict[str, Any]:
        tls = self.nwparams.get("ssl_params")
        if tls is None:
            return self.nwparams
        files = {name: str(resolve(tls[name])) for name in _FILES if tls.get(name)}
        return {**self.nwparams, "ssl_params": {**tls, **files}}

    @field_validator("nodes")
    @classmethod
    def _no_address_twice(cls, nodes: list[NodeSection]) -> list[NodeSection]:
        seen: dict[str, int] = {}
        for node_id, node in enumerate(nodes):
            if node.addr and seen.setdefault(node.addr, node_id) != node_id:
                raise ValueError(f"nodes[{seen[node.addr]}] and nodes[{node_id}] have the same address {node.addr}")
        return nodes


_SECRET_FILES = ("secret_file", "fallback_secret_file")
_PASSED_ON = tuple(
    name for name in ClusterSection.model_fields if name not in ("nodes", "nwparams", "window", *_SECRET_FILES)
)
_FILES = ("cert_file_pem", "pkey_file_pem", "ca_file", "ca_path")


def _read_secret(key: str, path: Path) -> str:
    try:
        secret = decode_file(path.read_bytes()).strip()
        check_secret(secret)
        if os.name == "posix" and path.stat().st_mode & stat.S_IROTH:
            log.warning("every user can read the cluster secret in %s: set its mode to 0600", path)
    except (OSError, UnicodeError) as error:
        why = error.strerror if isinstance(error, OSError) else "it is not UTF-8 text"
        raise file_error(path, f"cluster.{key} cannot be read: {why}") from None
    except InvalidParameterError as error:
        raise file_error(path, error.message) from None
    return secret


def _in_one_line(error: InvalidParameterError) -> str:
    return f"{error.message} ({error.hint})" if error.hint else error.message


class NodeConfig(_Section):
    """A whole configuration file. Without ``[cluster]`` the node serves a database of its own."""

    database: DatabaseSection
    log: LogSection = LogSection()
    sql: SqlSection = SqlSection()
    http: HttpSection | None = None
    shutdown: ShutdownSection = ShutdownSection()
    cluster: ClusterSection | None = None
    backup: BackupSection | None = None
    archive: ArchiveSection | None = None
    scatter: list[ExchangeSection] = []
    gather: list[ExchangeSection] = []
    evict: list[EvictSection] = []
    path: Path = Field(default=Path("node.toml"), exclude=True)

    @field_validator("scatter", "gather", "evict", mode="before")
    @classmethod
    def _is_repeatable(cls, value: object, info: ValidationInfo) -> object:
        if isinstance(value, dict):
            message = f"write [[{info.field_name}]] with double brackets, because a node can have several"
            raise ValueError(message)  # noqa: TRY004 - pydantic reports no TypeError
        return value

    @model_validator(mode="after")
    def _possible_exchanges(self) -> NodeConfig:
        names: set[str] = set()
        for name, _, section in self.exchanges():
            if self.cluster is None:
                raise ValueError(f"{name} needs a [cluster] section, because it exchanges rows with other nodes")
            if (highest := max(section.nodes or [0])) >= MAX_MEMBERS:  # members that joined later are not in this file
                raise ValueError(f"{name} names node {highest}, but ids range from 0 to {MAX_MEMBERS - 1}")
            if isinstance(section, EvictSection) and self.cluster.nodeId in section.nodes:
                raise ValueError(f"{name} names this node; list the other nodes that keep the rows")
            if name in names:
                raise ValueError(f"two schedules have the name {name}")
            names.add(name)
        return self

    def exchanges(self) -> Iterator[tuple[str, Literal["scatter", "gather", "evict"], ExchangeSection | EvictSection]]:
        """The name, command and section of each scheduled exchange. The default name is its key, as in errors."""
        for place, section in enumerate(self.scatter):
            yield section.name or f"scatter[{place}]", "scatter", section
        for place, section in enumerate(self.gather):
            yield section.name or f"gather[{place}]", "gather", section
        for place, eviction in enumerate(self.evict):
            yield eviction.name or f"evict[{place}]", "evict", eviction

    def resolve(self, name: str) -> Path:
        """A path of the configuration, relative to its file."""
        return (self.path.parent / name).absolute()


def load_config(path: str | Path) -> NodeConfig:
    """Read and check a configuration file, with the overrides from the environment.

    Raises:
        InterfaceError: sqlstate F0000; the file cannot be read, is not TOML, or has a key or value that is wrong. The
            message begins with the file's name and names the key.
    """
    path = local_path("path", path)
    values = read_config(path)
    variables = apply_overrides(values, NodeConfig, os.environ)
    try:
        return check_config(values, path)
    except InterfaceError as error:
        if variables:
            error.hint = f"These environment variables override the file: {', '.join(variables)}."
        raise


def read_config(path: Path) -> dict[str, Any]:
    """Parse a configuration file without checking its keys. Raises like :func:`load_config`."""
    try:
        text = read_text(path)
    except FileNotFoundError:
        raise file_error(path, "no such file", hint="`exdbsql init --nodes 3 DIR` writes configurations") from None
    except (OSError, UnicodeError) as error:
        raise file_error(path, f"cannot be read: {error}") from None
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise file_error(path, f"not TOML: {error}", hint=_syntax_hint(text, error)) from None


def _syntax_hint(text: str, error: tomllib.TOMLDecodeError) -> str | None:
    """Names a character in the faulty line that word processors or Windows paths introduce."""
    place = re.search(r"at line (\d+)", str(error))
    line = text.split("\n")[int(place[1]) - 1] if place else ""
    if odd := re.search("[\0\u00a0\u200b\u2018-\u201e\ufeff]", line):
        name = unicodedata.name(odd[0], "null").lower()
        return (
            f"The line contains U+{ord(odd[0]):04X} ({name}). Use plain quotes and spaces, and save the file as UTF-8."
        )
    return "A backslash in double quotes begins an escape. Write a path in single quotes." if "\\" in line else None


def check_config(values: dict[str, Any], path: Path) -> NodeConfig:
    """Check the values of a configuration; `path` is where they came from.

    Raises:
        InterfaceError: as :func:`load_config`.
    """
    if "path" in values:
        raise file_error(path, "path: unknown key")
    try:
        return NodeConfig.model_validate({**values, "path": path})
    except ValidationError as error:
        first, *others = [_explain(item) for item in error.errors()]
        raise file_error(path, first, detail="; ".join(others) or None) from None


def file_error(path: Path, message: str, *, detail: str | None = None, hint: str | None = None) -> InterfaceError:
    """The error for a configuration file, or for a file that it names."""
    return InterfaceError(message, sqlstate=states.CONFIG_FILE_ERROR, detail=detail, hint=hint, file=str(path))


_CHOOSING_DURABILITY = (
    "To keep an existing node as it is, and restart one node at a time, set is_disk = false under [database]: its rows "
    "are then only in memory. To store commits, set is_disk = true on all nodes. Switching needs a stop of all nodes, "
    "which empties a cluster in memory, so take a backup first"
)


def _explain(item: Any) -> str:
    """One of pydantic's findings in our words: the key as in the file, then what is wrong."""
    key = _key_of(item["loc"])
    match item["type"]:
        case "extra_forbidden":
            return f"{key}: unknown key{_did_you_mean(item['loc'])}"
        case "missing" if key == "database.is_disk":
            return f"{key}: missing required key. {_CHOOSING_DURABILITY}"
        case "missing":
            return f"{key}: missing required key"
        case "value_error":
            return f"{key}: {item['ctx']['error']}" if item["loc"] else str(item["ctx"]["error"])
        case _ if key in ("cluster.secret", "sql.admin_password"):
            return f"{key}: input should be a valid string"
        case _:
            got = item["input"]
            return f"{key}: {item['msg'][0].lower()}{item['msg'][1:]}, not {got!r} ({type(got).__name__})"


def _key_of(location: tuple[str | int, ...]) -> str:
    key = ""
    for part in location:
        key += f"[{part}]" if isinstance(part, int) else f".{part}" if key else part
    return key or "the file"


def _did_you_mean(location: tuple[str | int, ...]) -> str:
    homes = [_heading(section) for section in _SECTIONS if location[-1] in _keys_of(section)]
    if homes:
        return f"; it belongs {' or '.join(homes)}"
    close = difflib.get_close_matches(str(location[-1]), _keys_of(location[:-1]), n=1)
    return f"; did you mean {close[0]}?" if close else ""


def _heading(section: tuple[str, ...]) -> str:
    depth = 2 if issubclass(_SECTIONS[section], _TablesSection | NodeSection) else 1
    return f"in {'[' * depth}{'.'.join(section)}{']' * depth}" if section else "at the top level"


_SECTIONS: dict[tuple[str, ...], type[_Section]] = {
    (): NodeConfig,
    ("database",): DatabaseSection,
    ("sql",): SqlSection,
    ("http",): HttpSection,
    ("log",): LogSection,
    ("shutdown",): ShutdownSection,
    ("backup",): BackupSection,
    ("archive",): ArchiveSection,
    ("scatter",): ExchangeSection,
    ("gather",): ExchangeSection,
    ("evict",): EvictSection,
    ("cluster",): ClusterSection,
    ("cluster", "nodes"): NodeSection,
    ("cluster", "window"): WindowSection,
}


def _keys_of(location: tuple[str | int, ...]) -> list[str]:
    section = _SECTIONS.get(tuple(part for part in location if isinstance(part, str)))
    if section is None:
        return []
    return [field.alias or name for name, field in section.model_fields.items() if name != "path"]
