"""Restores a moment of an archive: replays commits on a backup, and restores the result as an ordinary backup.

The replicated rows of a cluster follow whichever series has the next commit. Each node's own rows follow its own series
in a separate replay, and then take over the final definitions as a node does that catches up from a snapshot.
"""

import logging
import os
from collections.abc import Collection, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from exdbsql.archive.clock_steps import find_step, may_hide_step
from exdbsql.archive.layout import NEVER, Base, Point, Series, as_time, shown
from exdbsql.archive.reading import Warn, archive_at, commits, end_of, noting_damage, periods, point_of, seek
from exdbsql.archive.targets import Moment, Target, choose, with_whole_transactions
from exdbsql.backup.encryption import Keys
from exdbsql.backup.file_format import MANIFEST, REPLICATED, BackupFile, Manifest, chunk_summary, encode
from exdbsql.backup.files import file_errors
from exdbsql.backup.information import BackupInfo, Place, Progress
from exdbsql.backup.initial_state import image_of
from exdbsql.backup.restore import Destination, check_destination, incomplete_restore, restore_backup, restored_nodes
from exdbsql.backup.trial_recovery import SMALL
from exdbsql.engine.database import Database as Engine
from exdbsql.engine.durability.history_replay import Player
from exdbsql.engine.durability.image import ALL, OWN, image, load
from exdbsql.engine.durability.table_files import close_disk
from exdbsql.engine.placement.settings import StorageSettings
from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.replication.replicated_state import FORMAT
from exdbsql.engine.txn.altering.doubtful_rows import DoubtfulRows
from exdbsql.schema.changes.sealing import for_backup
from exdbsql.schema.dictionary_wire import dictionary_to_wire
from exdbsql.schema.errors import OperationalError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import TableKind
from exdbsql.schema.sqlstate import DATA_CORRUPTED, OBJECT_NOT_IN_PREREQUISITE_STATE
from exdbsql.schema.types.codec import pack

log = logging.getLogger("exdbsql.backup")

SCRATCH = StorageSettings(budget=256 << 20, cache=SMALL.cache, spill=SMALL.spill)


def restore_place(
    place: Place,
    moment: Moment,
    keys: Keys,
    destinations: Sequence[Destination],
    token: str,
    node: int | None,
    progress: Progress | None,
    warn: Warn = log.warning,
    *,
    allow_partial: bool = False,
) -> Manifest:
    """Create the destinations from an archive or a single backup. `progress` starts again in each phase."""
    is_folder = isinstance(place, str | Path) and os.path.isdir(place)
    if (store := archive_at(place, keys, is_required=is_folder or moment != Moment())) is None:
        return restore_backup(place, destinations, token, node, progress, keys, allow_partial=allow_partial)
    for destination in destinations:
        check_destination(destination, token, node)
    line, target = choose(store, moment, warn)
    default = (target.series or min(line, key=lambda one: one.node)).node if node is None else node
    wanted = {default if one.params is None else one.params.nodeId for one in destinations}
    kept = restored_nodes(destinations, default) if node is None and not allow_partial else None
    left_out = {one.node for one in line} - kept if kept else set()  # `restore_backup` looks at their rows.
    with TemporaryDirectory(prefix="exdbsql-restore-") as folder:
        builder = _Builder(Path(folder), progress or (lambda done, total: None), warn, allow_partial)
        path, records = Path(folder, "backup"), builder.records(line, target, wanted, left_out)
        with closing(records), file_errors(path), path.open("wb") as file:
            file.writelines(encode(records))
        return restore_backup(
            path, destinations, token, node, progress, state_id=builder.state_id, allow_partial=allow_partial
        )


@dataclass
class _Replay:
    """A scratch database at `point`.

    Attributes:
        has_later: a backup or a node-local commit lies beyond the target. Its node may have lacked entries.
        is_doubtful: its backup may contain commits after the target's time.
        is_complete: the next commit is known to lie beyond the target.
        is_blocked: a series continues from here with a missing or damaged object.
    """

    engine: Engine
    player: Player
    manifest: Manifest
    series: Series
    point: Point
    has_later: bool
    is_doubtful: bool = False
    is_complete: bool = False
    is_blocked: bool = False


class _Builder:
    """Makes the backup of a moment. `state_id` is equal on all machines that arrive at the same replicated state."""

    def __init__(self, folder: Path, progress: Progress, warn: Warn, allow_partial: bool) -> None:
        self.state_id = b""
        self._folder, self._progress, self._warn, self._allows_partial = folder, progress, warn, allow_partial
        self._damage: dict[str, None] = {}
        self._doubt = ""
        self._rows = 0

    def records(
        self, line: list[Series], target: Target, wanted: set[int], left_out: set[int]
    ) -> Generator[tuple[int, bytes]]:
        in_cluster, timeline = line[0].in_cluster, line[0].timeline
        with self._replayed(line, target, ALL - OWN if in_cluster else ALL) as main:
            if main is not None and in_cluster:
                self._bridge(main, line, target)
            if main is None or not self._has_arrived(main, line, target):
                raise self._unreachable(main, line, target)
            dictionary, sequences = main.engine.dictionary, sorted(main.engine.sequences.upcoming.items())
            point, manifest, keyring = main.point, main.manifest, main.engine.keyring
            yield from self._section(main.engine, REPLICATED)
            if not in_cluster:
                yield from self._section(main.engine, main.series.node)
        del main
        nodes, missing = sorted({one.node for one in line}), set[int]()
        if in_cluster and any(table.kind in OWN for table in dictionary.tables.values()):
            missing = set(manifest.info.missing_nodes).difference(nodes)
            for node in sorted(wanted.intersection(nodes) | left_out):
                own = [one for one in line if one.node == node]
                yield from self._own_rows(own, target._replace(entry=point.entry), dictionary)
        for problem in self._damage:
            self._warn(problem)
        if dictionary.access.admissions:
            self._warn("the passwords are sealed, and work only with the former cluster secret")
        self.state_id = repr((timeline, point.entry if in_cluster else point, sequences)).encode()
        place = manifest.info.cluster_id, point.entry, min(wanted.intersection(nodes) or nodes)
        info = BackupInfo(
            manifest.info.database,
            as_time(point.time_us),
            self._rows,
            *place,
            tuple(nodes),
            True,
            tuple(sorted(missing)),
        )
        yield MANIFEST, Manifest(info, manifest.schema, for_backup(dictionary, keyring), sequences).to_bytes()

    @contextmanager
    def _replayed(self, line: list[Series], target: Target, kinds: Collection[TableKind]) -> Iterator[_Replay | None]:
        """Load the last intact backup before the target, and follow its series.

        A backup that may hide a clock step is skipped if the time alone selects the commits.
        """
        uses_time = target.time_us != NEVER and target.series not in line
        bases = [(base, one) for one in line for base in one.bases if target.includes(one, base.point)]
        bases.sort(key=lambda pair: (pair[1] is target.series, pair[1].progress(pair[0].point), pair[0]), reverse=True)
        for base, series in bases:
            is_doubtful = uses_time and may_hide_step(line, series, base, target.time_us)
            if is_doubtful and target.entry == NEVER:
                self._doubt = f"the backup of {shown(base.taken_us)} may contain later commits"
                continue
            with ExitStack() as stack:
                engine, replay = Engine(new_dictionary(), node_id=series.node, settings=SCRATCH), None
                engine.disk.folder = self._folder / "tables"
                stack.callback(engine.close)
                stack.callback(close_disk, engine)
                with noting_damage(self._damage.setdefault):
                    manifest = self._load(engine, series, base, kinds)
                    has_later = base.taken_us >= target.time_us and target.entry == NEVER
                    replay = _Replay(
                        engine, Player(engine, kinds), manifest, series, base.point, has_later, is_doubtful
                    )
                    replay.is_complete = has_later and TableKind.LOCAL in kinds
                if replay is not None:
                    self._follow(replay, series, base.point, target)
                    yield replay
                    return
        yield None

    def _load(self, engine: Engine, series: Series, base: Base, kinds: Collection[TableKind]) -> Manifest:
        with series.store.open(name := series.backup_name(base)) as file:
            backup = BackupFile(series.store.describe(name), file, self._progress)
            sections = [REPLICATED] * (TableKind.REPLICATED in kinds) + [series.node] * (TableKind.LOCAL in kinds)
            load(engine, image_of(backup, sections))
            return backup.manifest

    def _follow(self, replay: _Replay, series: Series, start: Point, target: Target, *, joins: bool = False) -> None:
        """Apply commits up to the target. A series that `joins` may begin with commits that are already applied."""
        total, reported = max(min(target.time_us, end_of(series)) - start.time_us, 1), 0
        is_own = TableKind.LOCAL in replay.player.kinds
        damage: list[str] = []
        joined_us = replay.point.time_us
        for commit in commits(series, start, damage.append):
            point = point_of(commit)
            if joins and (point.entry, 0 if commit.is_entry else point.time_us) <= (replay.point.entry, joined_us):
                continue
            if target.includes(series, point, is_entry=commit.is_entry):
                replay.player.play(commit)
                replay.point = point
                if is_own or commit.is_entry:
                    replay.is_complete = replay.has_later = replay.is_blocked = False
            elif is_own or commit.is_entry or series is target.series:
                replay.is_complete = True
                break
            elif target.entry == NEVER:
                replay.has_later = True
                if not joins:  # `_bridge` skips to the next entry.
                    break
            if (done := min(point.time_us - start.time_us, total)) > reported + total // 1000:
                self._progress(reported := done, total)
        replay.player.finish()
        replay.is_blocked |= bool(damage)
        self._damage |= dict.fromkeys(damage)

    def _bridge(self, replay: _Replay, line: list[Series], target: Target) -> None:
        """Continue with the series of other nodes until none has a further replicated commit."""
        tried: dict[Series, int] = {}
        while series := next((one for one in line if tried.get(one) != replay.point.entry), None):
            start = seek(series, lambda point: point.entry <= replay.point.entry)
            is_replaced = any(  # Its last object may be the damage after which its node began another series.
                start.entry <= one.bases[0].point.entry <= replay.point.entry
                for one in line[line.index(series) + 1 :]
                if one.node == series.node and target.includes(one, one.bases[0].point)
            )
            if start.entry <= replay.point.entry and not is_replaced:
                self._follow(replay, series, start, target, joins=True)
            tried[series] = replay.point.entry

    def _has_arrived(self, replay: _Replay, line: list[Series], target: Target) -> bool:
        """Whether no commit before the target is missing, as far as the archive can tell."""
        point = replay.point
        for series in line:
            later = seek(series, partial(target.includes, series))
            if series.progress(later) > series.progress(point) and target.includes(series, later):
                return False
        is_exact = point.time_us == target.time_us and target.entry == NEVER
        is_last = not replay.is_blocked and all(one.bases[-1].point.entry <= point.entry for one in line)
        return replay.is_complete or is_exact or (is_last and (replay.has_later or target == Target()))

    def _unreachable(self, replay: _Replay | None, line: list[Series], target: Target) -> OperationalError:
        moment = "the end of the archive" if target.time_us == NEVER else shown(target.time_us)
        reason, hint = "the archive begins later", None
        if replay is not None:
            has_gap = any(one.bases[0].point.time_us > replay.point.time_us for one in line)
            reason = "the archive has a gap there" if has_gap else "the archive ends earlier"
            hint = f"The last moment before it that can be restored is '{shown(replay.point.time_us)}'."
            if not (has_gap or self._damage or self._doubt):
                hint += " If nothing was committed after it, omit --to."
        if self._doubt:
            reason = f"the archive has a gap there, and {self._doubt}"
        return OperationalError(
            f"cannot restore {moment}: {'; '.join(self._damage) or reason}",
            sqlstate=DATA_CORRUPTED if self._damage else OBJECT_NOT_IN_PREREQUISITE_STATE,
            detail=periods(line),
            hint=hint,
        )

    def _own_rows(self, own: list[Series], target: Target, dictionary: Dictionary) -> Iterator[tuple[int, bytes]]:
        subject = f"the LOCAL and DISTRIBUTED rows of node {own[0].node}"

        def report(_: Dictionary, doubtful: Iterable[DoubtfulRows]) -> None:
            for one in doubtful:
                self._warn(f"{subject} are older than the definition of {one.store.name!r} ({one.fate})")

        uses_time = target.time_us != NEVER and target.series not in own
        if uses_time and (step := find_step(own, target.time_us, is_local=True)):
            if target.is_time:
                raise step.error(target.time_us)
            self._accept(f"{subject} are those before the next replicated commit, because {step.description}")
            target = target._replace(time_us=NEVER)
        asked, own_tables = target, {table.id for table in dictionary.tables.values() if table.kind in OWN}
        if (target := with_whole_transactions(own, asked, own_tables)) != asked:
            self._warn(f"{subject} are those of {shown(target.time_us)}, so that a transaction stays whole")
        with self._replayed(own, target, OWN) as replay:
            if asked.series in own and (replay is None or not replay.is_complete):
                raise self._unreachable(replay, own, target)
            if replay is None:
                self._accept(f"{subject} are missing, because it has no earlier backup")
                return
            if replay.is_doubtful:
                self._accept(f"{subject} may include later commits, because its archive has a gap at that time")
            is_behind = replay.point.entry < target.entry
            if not replay.is_complete and (is_behind or target.time_us != NEVER or replay.is_blocked):
                tell = self._accept if is_behind or replay.is_blocked else self._warn  # An idle node archives nothing.
                tell(f"{subject} are those of {shown(replay.point.time_us)}, where its archived commits end")
            if is_behind:
                replay.engine.hooks.on_doubtful_rows = report
                head = pack(["head", FORMAT, target.entry, dictionary_to_wire(dictionary)])
                replay.engine.import_replicated([head, pack(["end", 0])])
            yield from self._section(replay.engine, own[0].node)

    def _accept(self, problem: str) -> None:
        """Continue with missing or wrongly timed rows only if the caller has asked for that."""
        if not self._allows_partial:
            error = incomplete_restore(problem)
            error.detail = "\n".join(self._damage) or None
            raise error
        self._warn(problem)

    def _section(self, engine: Engine, section: int) -> Iterator[tuple[int, bytes]]:
        kinds = ALL - OWN if section == REPLICATED else OWN
        with engine.commit_lock:
            chunks = image(engine, kinds)
        total = self._rows + sum(store.count() for store in engine.stores() if store.kind in kinds)
        with closing(chunks):
            for chunk in chunks:
                kind, rows = chunk_summary(chunk)
                self._rows += rows
                self._progress(self._rows, total)
                if kind not in ("head", "end"):
                    yield section, chunk
