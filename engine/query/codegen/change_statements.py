"""Generates the code of a statement that changes rows, from that of its changes and common tables."""

from exdbsql.engine.query.codegen import change_steps as steps
from exdbsql.engine.query.codegen.changes import ChangeCompiler, StatementState
from exdbsql.engine.query.codegen.module import indented
from exdbsql.engine.query.codegen.partition_changes import PartitionChangeCompiler
from exdbsql.engine.query.codegen.routine_calls import use_statement_reads
from exdbsql.engine.query.codegen.trigger_conditions import compile_triggers
from exdbsql.engine.query.ir.plan import CteScan, Plan, walk
from exdbsql.engine.query.ir.statements import BoundStatement, Change, Delete, Insert, Update, as_tuple
from exdbsql.schema.threads.recursion import recursive


class StatementCompiler(StatementState):
    """Compiles a statement with its common tables."""

    def compile(self) -> str:
        """Add the statement's lines, and return the variable of its result."""
        module, bound, frame = self.module, self.bound, self.module.root
        if self.is_observed or steps.reads_after_writes(bound):
            use_statement_reads(module, bound)
        compilers = {id(change): self._compiler(change) for change in bound.changes}
        if bound.change is not None:
            compilers[id(bound.change)].begin()
        result = ""
        for number, part in _parts_in_order(bound, frees_keys_first=not self.is_observed):
            if number is None and isinstance(part, Plan):
                result = frame.assign("result", self.rows.rows(part, frame))
            elif number is None:
                result = compilers[id(part)].run()
            elif isinstance(part, Plan):
                self.rows.define_common_table(number, part)
            else:
                compilers[id(part)].begin()
                module.common_tables[number] = compilers[id(part)].run()
        if self.has_state:
            frame.lines[:] = self._with_state([*frame.lines, "statement.finish()"])
        frame.lines += ["if txn.takes_locks or txn.bytes_bound:", "    txn.end_statement()"]
        return result

    def _compiler(self, change: Change) -> ChangeCompiler:
        compiler = ChangeCompiler if change.row.table.partition_key is None else PartitionChangeCompiler
        return compiler(self, change)

    def _with_state(self, lines: list[str]) -> list[str]:
        bound, bind = self.bound, self.module.bind
        if not (self.is_observed or bound.has_triggers):
            return ["statement = Statement(txn)", *lines]
        reached = [one for change in bound.changes if change.row.firing for one in change.row.firing.reached]
        relations = {one.table.id: compile_triggers(one, self.module.database) for one in reached}
        names = bind("names", tuple(change.row.table.name for change in bound.changes))
        triggers = bind("reached", relations) if bound.has_triggers else None
        return [f"with Statement(txn, {triggers}, {names}) as statement:", *indented(lines)]


def _parts_in_order(bound: BoundStatement, *, frees_keys_first: bool) -> list[tuple[int | None, Plan | Change]]:
    """The parts that run, with their table numbers. The main statement has the number None.

    The order is PostgreSQL's. A common table runs before its first reader. The changes that the main statement does not
    need run after it, the last first.

    With `frees_keys_first`, an INSERT may use a key that an unread part frees. PostgreSQL raises 23505 there, but
    existing programs rely on it.
    """
    waiting = dict(bound.tables)
    ordered: list[tuple[int | None, Plan | Change]] = []

    @recursive
    def add(number: int | None, part: Plan | Change) -> None:
        for node in walk(as_tuple(part)) if waiting else ():
            if type(node) is CteScan and node.cte in waiting:
                add(node.cte, waiting.pop(node.cte))
        ordered.append((number, part))

    main = bound.change or bound.query
    assert main is not None
    inserts = (change for change in bound.changes if isinstance(change, Insert) and change.conflict is None)
    inserted = {change.row.table.name for change in inserts if frees_keys_first}
    for number, part in bound.tables:
        if number in waiting and isinstance(part, (Update, Delete)) and part.row.table.name in inserted:
            add(number, waiting.pop(number))
    add(None, main)
    for number, part in reversed(bound.tables):
        if number in waiting and not isinstance(part, Plan):
            add(number, waiting.pop(number))
    return ordered
