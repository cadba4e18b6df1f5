"""Generates the steps of UPDATE, DELETE and MERGE that find, lock and recheck their target rows.

An *item* is one row of each relation of the source. For MERGE, it begins with the number of the WHEN clause that applies.
"""

from dataclasses import replace
from itertools import chain

from exdbsql.engine.partitions.tree import tree_of
from exdbsql.engine.query.codegen.change_steps import has_one_row
from exdbsql.engine.query.codegen.harmless import is_column, is_harmless
from exdbsql.engine.query.codegen.index_reads import key_of
from exdbsql.engine.query.codegen.module import Frame, indented, nested_loops
from exdbsql.engine.query.codegen.recheck import recheck
from exdbsql.engine.query.codegen.streams import StreamCompiler
from exdbsql.engine.query.ir.plan import CteScan, FunctionScan, Join, PointAccess, ProjectSet, Scan, provided_rels, walk
from exdbsql.engine.query.ir.statements import Delete, Merge, Update
from exdbsql.engine.txn.lock_needs import key_columns
from exdbsql.engine.txn.writes.partitions import lock_in_leaves
from exdbsql.schema.isolation.lock_modes import REPLACED, UPDATED


class TargetRows:
    """Adds the steps of one change to the function. With `on_demand`, a row is found after the previous one is written.

    `is_volatile` means that the change calls a volatile routine.

    Attributes:
        loop: the head of the loop over the items.
        key, old: the source of the target row's key, and of that row, within the loop.
    """

    def __init__(
        self, streams: StreamCompiler, change: Update | Delete | Merge, *, on_demand: bool, is_volatile: bool
    ) -> None:
        self._is_volatile = is_volatile
        self._streams, self._module, self._change, self._on_demand = streams, streams.module, change, on_demand
        frame = self._frame = streams.module.root
        is_large = any(  # Items of tables in memory only refer to their rows.
            isinstance(node, (FunctionScan, ProjectSet)) or (self._module.reads_disk and _finds_many(node))
            for node in walk(change.source)
        )
        self._may_spill = is_large and not (on_demand or has_one_row(change.source))
        if not isinstance(change, Merge):
            streams.scans.expect_change(change.source)
        if self._may_spill:
            self._module.pipelined.stream(change.source)
        clauses = streams.stream(change.source, frame, once=on_demand or self._may_spill)
        self._item = self._rows = streams.pattern(change.source, frame)
        choosing: list[str] = []
        if isinstance(change, Merge):
            self._choice = self._choosing(change)
            choosing = [f"for action in ({self._choice},)", "if action is not None"]
            self._item = f"action, {self._rows}"
        self._find(clauses, choosing)
        self.loop = f"for {self._item} in found:"
        if change.row.is_view:
            self.key, self.old = "None", streams.rows.tuple_of(change.key[isinstance(change, Merge) :], frame)
        else:
            scan = next(one for one in walk(change.source) if isinstance(one, Scan) and one.rel == change.target_rel)
            self.key = key_of(change.key, streams.expressions(frame))
            self.old = frame.env[scan.rel] + "[:-1]" * scan.keyed
            self._newest = "row" + " + (key,)" * scan.keyed
            if change.row.table.partition_key is not None:  # The row ends with its `LeafKey`.
                self.key, self.old, self._newest = (
                    f"{frame.env[scan.rel]}[-2:]",
                    f"{frame.env[scan.rel]}[:-2]",
                    "row + key",
                )
            frame.lines += ["if txn.takes_locks:", *indented(self._locking(scan))]

    def _find(self, clauses: list[str], choosing: list[str]) -> None:
        if has_one_row(self._change.source):  # A comprehension would cost a call.
            test = " and ".join(f"({one.removeprefix('if ')})" for one in clauses[2:])
            steps = [*clauses[:2], *[f"if {test}"] * bool(test), *choosing]
            self._frame.lines += ["found = []", *nested_loops(steps, [f"found.append(({self._item}))"])]
        else:
            items = f"({self._item}) {self._streams.joined(clauses + choosing)}"
            if self._may_spill:
                store = None if self._change.row.is_view else self._module.store(self._change.row.table.name)
                self._frame.add(f"found = all_found(txn, {store}, ({items}))")
            else:
                self._frame.add(f"found = ({items})" if self._on_demand else f"found = [{items}]")

    def _choosing(self, change: Merge) -> str:
        """Source of the number of the first WHEN clause that applies, or of None if there is nothing to do."""
        body, name = Frame(self._module, [], dict(self._frame.env)), self._module.name("choose")
        compiler = self._streams.expressions(body)
        for number, when in enumerate(change.whens):
            test = f"{compiler.value(change.key[0])} is {'not ' * when.has_target}None"
            if change.source_marker is not None:
                test += f" and {compiler.value(change.source_marker)} is {'not ' * when.has_source}None"
            test += "" if when.condition is None else f" and ({compiler.true(when.condition)})"
            body.lines += [f"if {test}:", f"    return {None if when.action == 'nothing' else number}"]
        self._frame.define(name, [self._rows], body, "None")
        return f"{name}({self._rows})"

    def _locking(self, scan: Scan) -> list[str]:
        module, change, key = self._module, self._change, self.key
        if isinstance(change, Merge):
            key = f"None if {self._streams.expressions(self._frame).value(change.key[0])} is None else {key}"
        keys = f"found and [{key}]" if has_one_row(change.source) else f"[{key} for {self._item} in found]"
        function, table = "lock_found", module.store(scan.table)
        if change.row.table.partition_key is not None:
            function, table = (
                module.bind("lock_in_leaves", lock_in_leaves),
                module.bind("tree", tree_of(module.database, scan.table)),
            )
        call = f"{function}(txn, {table}, found, {keys}, {self._mode(scan)}, {module.reader}.snapshot, recheck)"
        if not has_one_row(change.source) and (self._on_demand or self._is_volatile):
            call = f"in_batches(lambda found: {call}, found, {not self._on_demand})"
        elif self._may_spill:
            call = f"{call} if type(found) is list else all_locked(txn, lambda found: {call}, found)"
        if isinstance(change, Merge) and isinstance(join := change.source, Join) and join.kind == "full":
            return [
                "unmatched = []",
                *self._rechecking_both_sides(scan, join),
                f"found = {module.bind('chain', chain)}({call}, unmatched)",
            ]
        return [*self._rechecking(scan), f"found = {call}"]

    def _mode(self, scan: Scan) -> str:
        """Source of the lock mode. If a key changes in a way that cannot be foreseen, its check strengthens the lock."""
        change = self._change
        if not isinstance(change, Update):
            return str(REPLACED if isinstance(change, Delete) else UPDATED)
        value, old = self._streams.expressions(self._frame).value, self._frame.env[scan.rel]
        keys = ((at, change.new_row[at]) for at in key_columns(self._module.database.table(scan.table)))
        generated = dict(change.row.generated)
        changes = " or ".join(
            f"{old}[{at}] != {value(new)}"
            for at, new in keys
            if is_harmless(new) and at not in generated and not is_column(new, scan.rel, at)
        )
        return f"{REPLACED} if all([{changes} for {self._item} in found]) else {UPDATED}" if changes else str(UPDATED)

    def _rechecking(self, scan: Scan) -> list[str]:
        """Lines that define a `Recheck`. For MERGE, a row that no longer matches leads to WHEN NOT MATCHED."""
        module, target, is_merge = self._module, self._frame.env[scan.rel], isinstance(self._change, Merge)
        body = Frame(module, [f"{self._item} = item"], dict(self._frame.env))
        keeps_source = isinstance(self._change, Merge) and not all(when.has_target for when in self._change.whens)
        if_deleted = f"{target} = {module.bind('NULLS', (None,) * scan.width)}" if keeps_source else "return None"
        body.lines += ["if row is None:", f"    {if_deleted}", "else:", f"    {target} = {self._newest}"]
        test = recheck(self._streams, self._change.source, body, {scan.rel: "True"})
        if is_merge:
            body.add(f"action = {self._choice} if {test} else None")
            test = "action is not None"
        return ["def recheck(item, key, row):", *indented([*body.lines, f"return ({self._item}) if {test} else None"])]

    def _rechecking_both_sides(self, scan: Scan, join: Join) -> list[str]:
        """Like `_rechecking`. Rows that no longer match get an action each. That of the source goes to ``unmatched``."""
        streams, target = self._streams, self._frame.env[scan.rel]
        source = join.right if scan.rel in provided_rels(join.left) else join.left
        side, no_source = streams.pattern(source, self._frame), f"{streams.nulls(source)}[0]"
        no_target = self._module.bind("NULLS", (None,) * scan.width)
        newest = f"{target} = {no_target} if row is None else {self._newest}"
        body = Frame(self._module, [f"{self._item} = item", newest], dict(self._frame.env))
        test = recheck(streams, replace(join, kind="inner"), body, {scan.rel: "True"})
        body.lines += [
            f"if ({side}) != {no_source} and (row is None or not ({test})):",
            f"    {target} = {no_target}",
            f"    if (action := {self._choice}) is not None:",
            f"        unmatched.append(({self._item}))",
            f"    {newest}",
            f"    {side} = {no_source}",
            f"action = {self._choice}",
            f"return None if action is None else ({self._item})",
        ]
        return ["def recheck(item, key, row):", *indented(body.lines)]


def _finds_many(node: object) -> bool:
    return isinstance(node, CteScan) or (isinstance(node, Scan) and not isinstance(node.access, PointAccess))
