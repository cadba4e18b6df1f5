"""Entry points: `init_runtime`, `load_dictionary`, `open_database`, `restore`, `verify` and `discover`.

`init_runtime` declares the kinds of database that the process uses. Later calls are checked against it, so that an
application never gets an in-memory database instead of a durable one.

Transaction managers other than MVCC raise NotSupportedError.
"""

import os
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal, cast, get_args, overload

import platformdirs

from exdbsql.backup.encryption import Keys
from exdbsql.backup.files import as_path
from exdbsql.backup.in_memory import StagedBackup, open_staged
from exdbsql.backup.information import (
    ArchiveParams,
    BackupInfo,
    PathName,
    Place,
    Progress,
    WithoutArchive,
    archive_params,
    check_without_archive,
    with_absolute_url,
)
from exdbsql.backup.restore import Destination, warn_of_unused_data
from exdbsql.cluster.host.duplicate_id import refuse_duplicate_id
from exdbsql.cluster.host.incarnations import usable
from exdbsql.cluster.host.node import ClusterNode
from exdbsql.cluster.host.starting_schema import StartingSchema
from exdbsql.cluster.information import NodeInfo
from exdbsql.cluster.parameters import ClusterParams, ModeMask, SslParameters, check_bool
from exdbsql.cluster.threads import callbacks
from exdbsql.cluster.transport.discover import discover as discover_members
from exdbsql.cluster.transport.exposure import require_protection
from exdbsql.common import shared_socket
from exdbsql.common.address import SharedName
from exdbsql.database.database import Database
from exdbsql.database.startup_schema import load_startup_schema, split_seed
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.storage import Storage
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.replication.cluster_seed import ClusterSeed, cluster_seed
from exdbsql.replication.conflict_file import ConflictFile
from exdbsql.replication.distributed_tables import EngineTables
from exdbsql.replication.durability.damaged_start import has_other_voters
from exdbsql.replication.durability.node_storage import NodeStorage
from exdbsql.replication.durability.storage_health import repairs_itself, storage_state
from exdbsql.replication.joining import definitions_text, is_from_earlier_release, packed_definitions
from exdbsql.replication.logged_sequences import ReplicatedSequences
from exdbsql.replication.replicator import Replication
from exdbsql.replication.site_commands import SiteCommands
from exdbsql.replication.table_versions import table_versions
from exdbsql.schema.credentials.keyring import Keyring
from exdbsql.schema.ddl.files import canonical
from exdbsql.schema.errors import (
    Error,
    InterfaceError,
    InternalError,
    InvalidParameterError,
    NotSupportedError,
    OperationalError,
)
from exdbsql.schema.files import strict_paths
from exdbsql.schema.files.local_paths import local_path, refuse_url
from exdbsql.schema.model import dictionary as model
from exdbsql.schema.model.objects.table import StorageOption, TableKind
from exdbsql.sharing.named_recipe import NamedRecipe, open_shared
from exdbsql.sharing.shared_database import SharedDatabase

if TYPE_CHECKING:
    from exdbsql.backup.verify import Verification

TRANSACTION_MANAGERS: Final = ("mvcc", "mursiw", "exclusive")


@dataclass(frozen=True, slots=True)
class Runtime:
    """The arguments of `init_runtime`."""

    is_disk: bool
    is_shm: bool
    is_debug: bool
    cluster: bool


_runtime: Runtime | None = None


def init_runtime(
    is_disk: bool = False, tmgr: str = "mvcc", is_shm: bool = False, is_debug: bool = False, cluster: bool = False
) -> None:
    """Configure the process. Call this first, and change the values only while no database depends on them.

    Args:
        is_disk: databases may be durable.
        tmgr: the transaction manager; "mvcc".
        is_shm: databases may be opened so that other processes of this machine may open them, too.
        is_debug: run the engine's and the cluster's invariant checks.
        cluster: databases may be opened with `clusterParams`.

    Raises:
        InvalidParameterError: an argument has the wrong type, or `tmgr` is unknown or incompatible with a cluster.
        NotSupportedError: a requested feature is not supported.
    """
    global _runtime
    for name, value in (("is_disk", is_disk), ("is_shm", is_shm), ("is_debug", is_debug), ("cluster", cluster)):
        check_bool(name, value)
    if tmgr not in TRANSACTION_MANAGERS:
        raise InvalidParameterError(f"tmgr: unknown transaction manager {tmgr!r}", hint='"mvcc"')
    if cluster and tmgr != "mvcc":
        raise InvalidParameterError(f'tmgr: cluster=True requires "mvcc", not {tmgr!r}')
    if tmgr != "mvcc":
        raise NotSupportedError(f'the transaction manager {tmgr!r} is not supported; use "mvcc"')
    if is_shm and not shared_socket.IS_SUPPORTED:
        raise NotSupportedError("databases cannot be shared between processes (is_shm=True) on this system")
    _runtime = Runtime(is_disk, is_shm, is_debug, cluster)


def load_dictionary(schema: str | Path, persistent: bool = False, debug: bool = False) -> Dictionary:
    """Read a schema.

    Args:
        schema: SQL as text, or the path of a file. It may be a plain dump or a script that inserts seed rows.
        persistent: it is for a durable database, so `init_runtime` must have allowed these.
        debug: check that the dictionary, printed as DDL, reads back as the same.

    Returns:
        The dictionary, with `.tables` and `.indexes`. `open_database` inserts the seed rows into a new database.

    Raises:
        DatabaseError: the schema is invalid. The error gives the file, line and column. If an existing database may
            stem from the schema, only the creation of a database raises the error.
        InvalidParameterError: `schema` is not text or a path, or `persistent` is set without ``is_disk=True``.
        OperationalError: the file cannot be read.
    """
    if not isinstance(schema, str | Path):
        raise InvalidParameterError(f"schema: expected SQL text or a path, got {type(schema).__name__}")
    refuse_url("schema", schema)
    if persistent:
        _require_disk("persistent")
    dictionary = load_startup_schema(schema)
    if debug and canonical(dictionary).digest() != dictionary.digest():
        raise InternalError("the dictionary differs after it is printed as DDL and parsed again")
    return cast("Dictionary", dictionary)


@overload
def open_database(
    dbname: str,
    dictionary: Dictionary,
    clusterParams: ClusterParams | None = None,
    is_disk: bool | None = None,
    is_shm: Literal[False] = False,
    db_segment_size: int | None = None,
    state_dir: str | Path | None = None,
    *,
    check_node_id: bool = False,
    storage: StorageOption = "auto",
    archive: PathName | ArchiveParams | None = None,
    without_archive: WithoutArchive | None = None,
) -> Database: ...


@overload
def open_database(
    dbname: str,
    dictionary: Dictionary,
    clusterParams: ClusterParams | None = None,
    is_disk: bool | None = None,
    *,
    is_shm: Literal[True],
    db_segment_size: int | None = None,
    state_dir: str | Path | None = None,
    check_node_id: bool = False,
    storage: StorageOption = "auto",
    archive: PathName | ArchiveParams | None = None,
    without_archive: WithoutArchive | None = None,
) -> SharedDatabase: ...


@overload
def open_database(
    dbname: str,
    dictionary: Dictionary,
    clusterParams: ClusterParams | None = None,
    is_disk: bool | None = None,
    is_shm: bool = False,
    db_segment_size: int | None = None,
    state_dir: str | Path | None = None,
    *,
    check_node_id: bool = False,
    storage: StorageOption = "auto",
    archive: PathName | ArchiveParams | None = None,
    without_archive: WithoutArchive | None = None,
) -> Database | SharedDatabase: ...


def open_database(
    dbname: str,
    dictionary: Dictionary,
    clusterParams: ClusterParams | None = None,
    is_disk: bool | None = None,
    is_shm: bool = False,
    db_segment_size: int | None = None,
    state_dir: str | Path | None = None,
    *,
    check_node_id: bool = False,
    storage: StorageOption = "auto",
    archive: PathName | ArchiveParams | None = None,
    without_archive: WithoutArchive | None = None,
) -> Database | SharedDatabase:
    """Open a database.

    Args:
        dbname: the database name.
        dictionary: the result of `load_dictionary`.
        clusterParams: the parameters of this cluster node, or None for a standalone database.
        is_disk: make the database durable. Each commit is on disk when it returns. The default is False, but with
            `state_dir` the value must be given.
        is_shm: let other processes of this user open the database by `dbname`. The first process holds the data and
            serves the others from background threads. Later processes use only `dictionary`, `is_disk` and the node ID,
            which must match. A durable database outlasts any of them, as with `open`.
        db_segment_size: the limit in bytes for rows in memory and scan caches. A statement may use twice as much in
            addition, unless `work_mem` is set. None or 0 means no limit.
        state_dir: the directory for the membership file and durable data. The default is named after `dbname`, under
            the user's state directory.
        check_node_id: first ask the running members whether the node ID is in use. Otherwise `listen()` reports that.
        storage: the place of the tables that do not name one. With "auto", a durable database moves the largest tables
            to disk when they outgrow a third of `db_segment_size`, or 1 GB.
        archive: the folder or URL to which backups and commits are archived continuously.
        without_archive: needed to open a directory that has been archived without `archive`. With "pause", the commits
            wait for a later opening with it. "end" stops the archiving.

    Raises:
        DuplicateNodeIdError: `check_node_id` is set, and a running node has this ID.
        InterfaceError: `init_runtime` was not called.
        InvalidParameterError: a parameter is invalid or conflicts with `init_runtime`.
        ProgrammingError: the stored definitions differ from `dictionary` (42P15).
        OperationalError: the directory is in use (55006), belongs to another node (55000) or is damaged (XX001); a disk
            operation failed (53100, 58030); or the sharing process does not respond (08001).
        NotSupportedError: a requested feature is not supported.
    """
    runtime = _runtime
    if runtime is None:
        raise InterfaceError(
            "init_runtime() must be called before open_database()", hint="exdbsql.init_runtime(cluster=True)"
        )
    if not isinstance(dbname, str) or not dbname:
        raise InvalidParameterError(f"dbname: expected a name, got {dbname!r}")
    if not isinstance(dictionary, Dictionary):
        raise InvalidParameterError(
            f"dictionary: expected a Dictionary, got {type(dictionary).__name__}", hint="load_dictionary() makes one"
        )
    if is_disk is None and state_dir is not None:
        raise InvalidParameterError(
            "is_disk: must be given with state_dir, because a directory alone keeps no rows",
            hint="To keep an existing database as it is, and restart one node at a time, pass is_disk=False: its rows "
            "are then only in memory. To store commits, pass is_disk=True, also to init_runtime(). Switching needs a "
            "stop of all nodes, which empties a cluster in memory, so take a backup first.",
        )
    is_disk = is_disk is not None and check_bool("is_disk", is_disk)
    if is_disk:
        _require_disk("is_disk")
    check_bool("is_shm", is_shm)
    check_bool("check_node_id", check_node_id)
    if storage not in get_args(StorageOption):
        raise InvalidParameterError(f'storage: expected "auto", "memory" or "disk", got {storage!r}')
    if clusterParams is not None and not runtime.cluster:
        raise InvalidParameterError("clusterParams: init_runtime() was called without cluster=True")
    if clusterParams is not None and not isinstance(clusterParams, ClusterParams):
        raise InvalidParameterError(f"clusterParams: expected ClusterParams, got {type(clusterParams).__name__}")
    if clusterParams is not None:
        require_protection(clusterParams)  # before the directory is written
    if state_dir is not None:
        state_dir = local_path("state_dir", state_dir)
    elif is_disk:  # The name is then part of the path.
        refuse_url("dbname", dbname)
    check_without_archive(without_archive)
    memory_limit, archive = _memory_limit(db_segment_size), archive_params(archive)
    options: dict[str, Any] = {
        "state_dir": state_dir,
        "limit": memory_limit,
        "debug": runtime.is_debug,
        "check_node_id": check_node_id,
        "storage": storage,
        "archive": archive,
        "without_archive": without_archive,
    }
    if not is_shm:
        return _open_privately(dbname, dictionary, clusterParams, is_disk, **options)
    if not runtime.is_shm:
        raise InvalidParameterError("is_shm: init_runtime() was called without is_shm=True")
    if is_disk:  # A successor may have another home or working directory.
        options["state_dir"] = state_folder(dbname, state_dir).absolute()
        options["archive"] = archive and with_absolute_url(archive)
    recipe = NamedRecipe(SharedName(dbname), dictionary, clusterParams, is_disk, _open_privately, options)
    return open_shared(recipe, dictionary)


def _open_privately(
    dbname: str,
    dictionary: Dictionary,
    params: ClusterParams | None,
    is_disk: bool,
    *,
    state_dir: Path | None,
    limit: int | None,
    debug: bool,
    check_node_id: bool,
    storage: StorageOption,
    archive: ArchiveParams | None,
    without_archive: WithoutArchive | None,
) -> Database:
    if check_node_id and params is not None:
        refuse_duplicate_id(params)
    open_it = open_durable if is_disk else open_in_memory
    settings = None if storage == "auto" else StorageSettings(storage)
    database = open_it(dbname, dictionary, params, state_dir, limit, debug, settings)
    database.finish_opening(archive, without_archive, archive_marker(dbname, state_dir, params, is_disk=is_disk))
    return database


def open_in_memory(
    dbname: str,
    dictionary: model.Dictionary,
    params: ClusterParams | None,
    state_dir: str | Path | None,
    limit: int | None,
    debug: bool,
    settings: StorageSettings | None = None,
    **options: Any,
) -> Database:
    """Open an in-memory database. `options` are passed to the replicator."""
    dictionary, seed = split_seed(dictionary)
    engine = Engine(
        dictionary if params is None else canonical(dictionary), memory_limit=limit, debug=debug, settings=settings
    )
    folder = state_folder(dbname, state_dir)
    if params is not None or state_dir is not None:
        with open_staged(folder, params) as staged:
            if staged is not None and params is None:
                return _opened_with(dictionary, Database(dbname, staged.standalone_engine(limit, debug, settings)))
            if staged is not None and params is not None:
                replication = join_cluster(engine, params, folder, staged=staged, **options)
                return _opened_with(dictionary, Database(dbname, engine, replication))
    if params is None:
        if seed is not None:
            seed.load(engine)
        return Database(dbname, engine)
    first = cluster_seed(seed, dictionary, engine.dictionary)
    if seed is not None:
        seed.load_rows(engine, {TableKind.LOCAL})
    refusal = None if seed is None else seed.refusal
    return Database(dbname, engine, join_cluster(engine, params, folder, seed=first, refusal=refusal, **options))


def open_durable(
    dbname: str,
    dictionary: model.Dictionary,
    params: ClusterParams | None,
    state_dir: str | Path | None,
    limit: int | None,
    debug: bool,
    settings: StorageSettings | None = None,
    **options: Any,
) -> Database:
    """Open a durable database. Each cluster node has a subdirectory of the state directory."""
    folder = state_folder(dbname, state_dir)
    dictionary, seed = split_seed(dictionary)
    if params is None:
        if seed is not None and seed.refusal is not None and not os.path.exists(folder):
            raise seed.refusal  # before the directory is created
        alone = Storage.open(folder, dictionary, limit, debug, seed, settings)
        return _opened_with(dictionary, Database(dbname, alone.engine, storage=alone))
    whole, dictionary = dictionary, canonical(dictionary)
    first = cluster_seed(seed, whole, dictionary)
    node_id, checks_tables = params.nodeId, False
    may_repair = has_other_voters(folder, node_id)
    while True:
        storage = NodeStorage(
            folder / f"node-{node_id}", node_id, dictionary, limit, debug, seed, None, settings, may_repair
        )
        storage.damage.checks_tables = checks_tables
        try:
            refusal = seed.refusal if seed is not None and storage.is_blank else None
            replication = join_cluster(storage.engine, params, folder, storage, first, refusal=refusal, **options)
            return _opened_with(dictionary, Database(dbname, storage.engine, replication, storage))
        except BaseException as problem:
            storage.close()
            if checks_tables or not (
                may_repair and storage.engine.disk.damage and isinstance(problem, OperationalError)
            ):
                raise
        checks_tables = True  # the replay may have met the damage in a node-local table


def _keyring(params: ClusterParams) -> Keyring:
    if params.confined and (tls := params.tcp.ssl_params) is not None:
        return Keyring((), params.nodeId, tls.pkey_file_pem or tls.cert_file_pem)
    return Keyring(filter(None, (params.secret, params.fallback_secret)))


def _opened_with(schema: model.Dictionary, database: Database) -> Database:
    database.backups.schema = schema
    return database


def _require_disk(parameter: str) -> None:
    if _runtime is None or not _runtime.is_disk:
        raise InvalidParameterError(f"{parameter}: init_runtime() was called without is_disk=True")


def state_folder(dbname: str, state_dir: str | Path | None) -> Path:
    """The given state directory, or the default one."""
    return Path(state_dir) if state_dir is not None else platformdirs.user_state_path("exdbsql") / dbname


def archive_marker(
    name: str, state_dir: str | Path | None, node: ClusterParams | None, *, is_disk: bool
) -> Path | None:
    """The file that tells that a database in memory has been archived.

    A durable database notes that in its history, and has the file only if it was in memory before.
    """
    if node is None and state_dir is None:
        return None
    path = state_folder(name, state_dir) / ("archived" if node is None else f"archived-{node.nodeId}")
    return None if is_disk and not strict_paths.exists(path) else path


def _memory_limit(db_segment_size: int | None) -> int | None:
    if db_segment_size is None:
        return None
    if type(db_segment_size) is not int or db_segment_size < 0:
        raise InvalidParameterError(f"db_segment_size: expected bytes, got {db_segment_size!r}")
    return db_segment_size or None


def join_cluster(
    engine: Engine,
    params: ClusterParams,
    folder: Path,
    storage: NodeStorage | None = None,
    seed: ClusterSeed | None = None,
    staged: StagedBackup | None = None,
    refusal: Error | None = None,
    **options: Any,
) -> Replication:
    """Attach an engine to a cluster node. The node sends nothing before `listen()` is called.

    Args:
        engine: the storage engine.
        params: the node's parameters.
        folder: the directory of the membership file.
        storage: the storage of a durable node.
        seed: the initial data of a new cluster.
        staged: the backup from which an in-memory node starts.
        refusal: why the start-up schema cannot found a cluster. The node then has no definitions until it joins one.
        options: passed to the replicator.
    """
    detached = bool(params.mode_mask & ModeMask.START_DETACHED)
    if refusal is not None and detached:
        raise refusal
    warn_of_unused_data(folder, params, is_disk=storage is not None)
    replication = Replication(
        engine,
        params.nodeId,
        max_rows=params.sync_msg_objects,
        max_bytes=params.sync_msg_size,
        storage=storage,
        hub_only=params.hub_only,
        founds_with_all=params.founds_with_all,
        uses_tls=params.tcp.ssl_params is not None,
        confined=params.confined,
        **options,
    )
    engine.health.may_repair, engine.keyring = True, _keyring(params)
    replication.save_rows_in(folder, {at for at, one in enumerate(params.nodes) if one.qrank})
    engine.exchange.save_losers = None if folder is None else ConflictFile(folder).append

    def synchronised() -> None:
        if staged is not None:
            staged.remove()
        replication.synchronised()

    node: ClusterNode = ClusterNode(
        params,
        replication.log,
        EngineTables(engine.exchange, None if storage is None else storage.sync),
        state_dir=folder,
        debug=engine.is_debug,
        disk=storage,
        synchronised=synchronised,
        diverged=replication.diverged,
        confinement=SiteCommands(engine, replication.log),
        has_little_memory=engine.placement.has_little_memory,
        definitions=lambda: packed_definitions(engine),
        schema=StartingSchema(refusal, lambda: is_from_earlier_release(engine), definitions_text),
        first_command=None if seed is None else lambda: seed.pending_command(engine, node.status().cluster),
        restored=None if staged is None else staged.replicated_state(params),
        peer_service=replication.sql_addresses,
        sequences=ReplicatedSequences(engine.sequences),
    )
    node.watch_long_work(replication.log.expects_long, engine.commit_lock.locked, engine.supervisor)
    node.use_scheduler(engine.jobs)
    node.watch_storage(partial(storage_state, engine), partial(repairs_itself, engine), engine.disk.noted)
    node.watch_tables(partial(table_versions, engine))
    if staged is not None:
        staged.load_own_rows(engine)
    awaits_seed = seed is not None and seed.pending_command(engine) is not None
    if seed is not None and awaits_seed and not params.hub_only:
        for site in seed.dictionary.access.admissions:
            node.operator.check_admission(site)
    if seed is not None and awaits_seed and detached and (storage is None or not storage.is_alone):
        seed.data.load_rows(engine, {TableKind.REPLICATED})  # attach() replaces them with the rows of the cluster
    replication.attach_node(
        node,
        detached=detached,
        awaits_seed=awaits_seed,
        send_early=bool(params.mode_mask & ModeMask.EARLY_DATA_SEND),
    )
    replication.keep_ranges()
    return replication


def restore(
    path: Place,
    state_dir: PathName,
    dictionary: Dictionary | None = None,
    clusterParams: ClusterParams | None = None,
    *,
    is_disk: bool = True,
    token: str = "",
    node: int | None = None,
    allow_partial: bool = False,
    progress: Progress | None = None,
    identity: PathName | None = None,
    to: str | datetime | None = None,
    before: str | int | None = None,
    timeline: str | None = None,
) -> BackupInfo:
    """Create a standalone database, or one node of a new cluster, from a backup or an archive.

    Args:
        path: the path, URL or open file of the backup, or the folder or URL of the archive.
        state_dir, dictionary, clusterParams, is_disk: the values that `open_database` will get. With only `state_dir`,
            the result is a directory for `connect`.
        token: for a cluster, a text that is the same on all nodes and differs from that of every earlier restore.
        node: for a standalone database, the node whose LOCAL and DISTRIBUTED rows it gets. The default is the node that
            wrote the backup, unless other nodes have further rows.
        allow_partial: accept that LOCAL and DISTRIBUTED rows are missing, left out or from another moment.
        progress: receives the number of rows written and the total.
        identity: the file with the age secret key of an encrypted backup.
        to, before: the time to restore from an archive, or the commit before which to stop. The default is its end.
        timeline: chooses among the databases of an archive.

    Raises:
        OperationalError: the backup is damaged (XX001), the directory has data or the result would be partial
            (55000), or a disk operation failed.
        InvalidParameterError: an argument is invalid.
    """
    check_bool("is_disk", is_disk)
    check_bool("allow_partial", allow_partial)
    if not isinstance(clusterParams, ClusterParams | None):
        raise InvalidParameterError(f"clusterParams: expected ClusterParams, got {type(clusterParams).__name__}")
    if (dictionary is not None or clusterParams is not None) and not isinstance(dictionary, Dictionary):
        raise InvalidParameterError(f"dictionary: expected a Dictionary, got {type(dictionary).__name__}")
    params = None if clusterParams is None else usable(clusterParams)
    destination = Destination(as_path(state_dir, "state_dir"), dictionary, params, is_disk)
    from exdbsql.archive.restore import restore_place
    from exdbsql.archive.targets import Moment

    moment, keys = Moment(to, before, timeline), Keys(identity=identity)
    return restore_place(path, moment, keys, [destination], token, node, progress, allow_partial=allow_partial).info


def verify(
    path: Place,
    *,
    digests: bool = False,
    replay: bool = True,
    progress: Progress | None = None,
    identity: PathName | None = None,
) -> "Verification":  # noqa: UP037 - `inspect.signature` cannot evaluate it
    """Check a backup file, an archive, a data directory or a node's state directory, without changing it.

    Args:
        path: a directory, an archive, or the path, URL or open file of a backup. The database may be running.
        digests: also compute the table digests of a backup.
        replay: also recover a data directory into memory. Otherwise only its records are checked.
        progress: receives rows for a backup, and bytes for a directory.
        identity: the file with the age secret key of an encrypted backup.

    Raises:
        OperationalError: something is damaged (XX001) or unreadable (58030), or there is no database (58P01).
    """
    from exdbsql.archive.reading import archive_at
    from exdbsql.archive.verify import verify_archive
    from exdbsql.backup.verify import verify_place

    if (store := archive_at(path, keys := Keys(identity=identity))) is None:
        return verify_place(path, digests, replay, progress, keys)
    if digests:
        raise InvalidParameterError("digests: an archive has no table digests")
    return verify_archive(store, progress)


def discover(
    addr: str, timeout: int = 2000, ssl_params: dict[str, Any] | None = None, secret: str | None = None
) -> list[NodeInfo]:
    """Return the members of the cluster at `addr`. The caller need not be a member.

    Args:
        addr: the cluster address, ``"host:port"``, of one node.
        timeout: ms.
        ssl_params: TLS, as in ``nwparams``.
        secret: the cluster secret. A node on loopback answers without it.

    Raises:
        InvalidParameterError: the address, timeout or TLS parameters are invalid.
        ClusterError: no node responds, or the caller is a callback.
        ProtocolError: the peer is not a cluster node.
    """
    callbacks.refuse("discover()")
    return discover_members(
        addr, timeout, None if ssl_params is None else SslParameters.from_mapping(ssl_params), secret
    )
