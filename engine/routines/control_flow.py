"""Generates the code of PL/pgSQL's blocks, conditionals and loops.

Loops become Python's loops, and so does a block that EXIT leaves. A jump out of several of them sets the local `jump`
and breaks the innermost one. The code after each loop passes the jump on.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import chain
from typing import Any, Final

from exdbsql.engine.query.codegen.yield_points import YIELD_LINE
from exdbsql.engine.query.ir.expressions import null
from exdbsql.engine.routines import altered_rows, errors, parts, results
from exdbsql.engine.routines.builder import Code, tuple_of
from exdbsql.engine.routines.casts import Typed
from exdbsql.engine.routines.commands import Commands
from exdbsql.engine.routines.returns import Returns
from exdbsql.schema import sqlstate
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.nodes import Reference
from exdbsql.schema.threads.preemption import give_way
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.sql_types import INTEGER, TEXT, record_of
from exdbsql.schema.values.record import Record, Shape

JUMP: Final = "jump"
_LONGEST_CHAIN: Final = 40
"""Python's compiler recurses for each ``elif``."""

_BATCH: Final = 1024
_CALL: Final = re.compile(r"\w(?<!out_of_range)\(")

_Branch = tuple[Callable[[], str], Callable[[], None]]
_Jump = tuple[nodes.Label, bool]


class ControlFlow:
    """Generates statements of all kinds. `title` names the routine in the context of errors."""

    def __init__(self, commands: Commands, returns: Returns, title: str) -> None:
        self._commands, self._builder, self._title = commands, commands.builder, title
        self._loops: list[tuple[nodes.Label, dict[_Jump, None]]] = []
        self._jumps: dict[_Jump, int] = {}
        self._methods: dict[type, Callable[[Any], None]] = {
            nodes.Assert: commands.assert_,
            nodes.Assign: commands.assign,
            nodes.Block: self._block,
            nodes.Call: commands.call,
            nodes.Close: commands.close,
            nodes.Diagnostics: commands.diagnostics,
            nodes.EndTransaction: commands.end_transaction,
            nodes.Execute: commands.execute,
            nodes.Exit: self._exit,
            nodes.Fetch: commands.fetch,
            nodes.ForCursor: self._for_cursor,
            nodes.ForQuery: self._for_query,
            nodes.ForRange: self._for_range,
            nodes.Foreach: self._foreach,
            nodes.If: self._if,
            nodes.Open: commands.open,
            nodes.Perform: commands.perform,
            nodes.Raise: commands.raise_,
            nodes.Return: returns.return_,
            nodes.ReturnNext: returns.return_next,
            nodes.ReturnQuery: returns.return_query,
            nodes.While: self._while,
        }

    @recursive
    def body(self, statements: nodes.Body) -> None:
        """Generate a list of statements."""
        builder, outer = self._builder, self._builder.context
        for statement in statements:
            builder.context = f"{self._title} line {statement.line} at {statement.kind}"
            self._methods[type(statement)](statement)
        builder.context = outer

    # blocks

    def _block(self, node: nodes.Block) -> None:
        builder, context = self._builder, self._builder.context
        for variable in node.variables:
            builder.context = f"{self._title} line {variable.line} during statement block local variable initialization"
            if variable.default is None:
                builder.hold(variable, self._initial(variable))
            else:
                builder.assign(variable, variable.default)
        builder.context = context
        if not node.label.is_used:
            self._protected(node)
            return
        with self._loop("while True", node):
            self._protected(node)
            builder.add("break")
        self._pass_on()

    def _initial(self, variable: nodes.Variable) -> Code:
        builder = self._builder
        if variable.query is not None:
            return Code(builder.constant(variable.name), False)
        return builder.code(builder.environment.casts.expression(null(variable.type), variable.declared), ())

    def _protected(self, node: nodes.Block) -> None:
        builder, commands = self._builder, self._commands
        if not node.handlers:
            self.body(node.body)
            return
        block, head = builder.module.name("block"), len(builder.lines)
        protected = builder.call(
            errors.Protected, commands.host, builder.constant(node.handlers), errors.CONTEXTS, "txn"
        )
        with builder.block(f"with {protected} as {block}"):
            self.body(node.body)
        if not any("txn" in line for line in builder.lines[head + 1 :]):
            builder.lines[head] = builder.lines[head].replace("txn", "None")

        def handle(handler: nodes.Handler) -> None:
            for variable, attribute in zip(node.error_variables, ("sqlstate", "message"), strict=True):
                builder.hold(variable, Code(f"{block}.error.{attribute}", False))
            self.body(handler.body)

        outer, commands.error = commands.error, f"{block}.error"
        tests = [partial(str, f"{block}.handler == {at}") for at in range(len(node.handlers))]
        self._chain([(test, partial(handle, one)) for test, one in zip(tests, node.handlers, strict=True)], None)
        commands.error = outer

    # conditionals

    def _if(self, node: nodes.If) -> None:
        builder = self._builder
        if node.holder is not None and node.subject is not None:
            holder, subject = node.holder, builder.known(node.subject)
            if subject is None:
                source = builder.call(_Holder(holder.name), self._commands.typed(node.subject))
            else:
                holder.declared = record_of([(holder.name, subject.known_type)])
                source = builder.compiled(node.subject, subject.known_type).source
                if guard := builder.guard(node.subject.inputs):
                    late = builder.retyped_value(node.subject), builder.constant(subject.known_type)
                    source += f" if {guard} else {builder.call(altered_rows.subject, builder.sites, 'txn', *late)}"
                source = tuple_of([source])
            builder.hold(holder, Code(source, False))
        otherwise: Callable[[], None] | None = partial(self.body, node.otherwise) if node.otherwise else None
        if node.otherwise is None:
            failure = builder.failure(sqlstate.CASE_NOT_FOUND, "case not found", "CASE statement is missing ELSE part.")
            otherwise = partial(builder.add, failure)
        branches = [(partial(builder.condition, test), partial(self.body, body)) for test, body in node.branches]
        self._chain(branches, otherwise)

    def _chain(self, branches: Sequence[_Branch], otherwise: Callable[[], None] | None) -> None:
        builder = self._builder
        if len(branches) <= _LONGEST_CHAIN:
            for at, (test, body) in enumerate(branches):
                with builder.block(f"{'elif' if at else 'if'} {test()}"):
                    body()
            if otherwise is not None:
                with builder.block("else"):
                    otherwise()
            return
        is_open = builder.kept("True")
        for test, body in [*branches, (lambda: "True", otherwise or (lambda: None))]:
            with builder.block(f"if {is_open} and {test()}"):
                builder.add(f"{is_open} = False")
                body()

    # loops

    @contextmanager
    def _loop(self, head: str, node: nodes.Block | nodes.Loop) -> Iterator[None]:
        """A Python loop. `_pass_on` must follow it."""
        self._loops.append((node.label, {}))
        defers = self._builder.defers
        with self._builder.block(head):
            if node.label.is_loop:
                # Beside EXECUTE, the call of a deferred expression costs little.
                self._builder.defers &= any(map(_is_dynamic, node.body))
                self._builder.add("txn.count_step()" if self._builder.environment.counts_steps else YIELD_LINE)
            yield
        self._builder.defers = defers

    def _pass_on(self) -> None:
        builder, (_, leaving) = self._builder, self._loops.pop()
        for jump in leaving:
            with builder.block(f"if {JUMP} == {self._jumps[jump]}"):
                if jump[0] is self._loops[-1][0]:
                    builder.add(f"{JUMP} = 0")
                self._jump(jump)

    def _jump(self, jump: _Jump) -> None:
        label, leaving = self._loops[-1]
        if jump[0] is not label:
            leaving[jump] = None
            self._builder.add(f"{JUMP} = {self._jumps.setdefault(jump, len(self._jumps) + 1)}")
        self._builder.add("continue" if jump == (label, True) else "break")

    def _exit(self, node: nodes.Exit) -> None:
        with self._builder.block(f"if {node.condition is None or self._builder.condition(node.condition)}"):
            self._jump((node.label, node.continues))

    def _while(self, node: nodes.While) -> None:
        builder = self._builder
        with self._loop("while True", node):
            if node.condition is not None:
                builder.add(f"if not {builder.condition(node.condition)}: break")
            self.body(node.body)
        self._pass_on()

    def _for_range(self, node: nodes.ForRange) -> None:
        builder = self._builder
        bounds = (("lower bound", node.first), ("upper bound", node.last), ("BY value", node.step))
        values = {what: builder.value(sql, INTEGER) for what, sql in bounds if sql}
        sources = [builder.required(value, f"{what} of FOR loop cannot be null") for what, value in values.items()]
        numbers = builder.kept(builder.call(_numbers, str(node.is_reverse), *sources))
        builder.note(
            node.variable, values["upper bound" if node.is_reverse else "lower bound"]._replace(nullable=False)
        )
        head = len(builder.lines)
        with self._loop(f"for {builder.local(node.variable)} in {numbers}", node):
            self.body(node.body)
        lines = builder.lines
        if YIELD_LINE in lines[head + 1] and not any(map(_CALL.search, lines[head + 2 :])):
            lines[head] = f"{lines[head].removesuffix(f'{numbers}:')}{builder.call(_in_batches, numbers)}:"
            lines[head + 1] = lines[head + 1].replace(YIELD_LINE, "pass")
        self._commands.set_found(f"bool({numbers})")
        self._pass_on()

    def _for_query(self, node: nodes.ForQuery) -> None:
        builder, commands, row = self._builder, self._commands, self._builder.module.temporary()
        count, rows = commands.counted_pair(commands.run(node.query, results.Loop(commands.targets(node.targets))))
        with builder.block(f"if not {count}"):
            commands.store_row(node.targets, rows)
        with self._loop(f"for {row} in {rows} if {count} else ()", node):
            commands.store_row(node.targets, row)
            self.body(node.body)
        builder.add(f"{commands.host}.end_loop()")
        commands.set_found(f"{count} > 0")
        self._pass_on()

    def _for_cursor(self, node: nodes.ForCursor) -> None:
        builder, commands, cursor = self._builder, self._commands, node.cursor
        assert cursor.query is not None
        name, has_rows, rows = builder.kept(builder.local(cursor)), builder.kept("False"), builder.module.temporary()
        commands.open(nodes.Open(cursor, cursor.query, cursor.scroll, node.arguments))
        targets = builder.constant(commands.targets([Reference(node.variable)]))
        opened = builder.call(results.cursor_rows, commands.host, "txn", builder.local(cursor), targets)
        with (
            builder.block(f"with {opened} as {rows}"),
            self._loop(f"for {builder.local(node.variable)} in {rows}", node),
        ):
            builder.add(f"{has_rows} = True")
            self.body(node.body)
        builder.hold(cursor, Code(name))
        commands.set_found(has_rows)
        self._pass_on()

    def _foreach(self, node: nodes.Foreach) -> None:
        builder, targets, item = self._builder, node.targets, self._builder.module.temporary()
        types = list(map(builder.type_of, targets))
        fields = [kind or builder.field_type(one) or TEXT for one, kind in zip(targets, types, strict=True)]
        declared = types[0] if len(targets) == 1 else record_of(("", kind) for kind in fields)
        casts, array = builder.constant(builder.environment.casts), self._commands.typed(node.array)
        wanted = builder.constant(declared)
        if declared and any(builder.follows(one.variable) for one in targets):
            wanted = f"({wanted} if {builder.is_current()} else {builder.present_casts()}.present({wanted}))"
        items = builder.kept(builder.call(parts.items, casts, "txn", array, str(node.slice), wanted))
        with self._loop(f"for {item} in {items}", node):
            if len(targets) == 1:
                builder.store(targets[0], Code(item), is_tested=True)
            else:
                for at, (target, kind) in enumerate(zip(targets, types, strict=True)):
                    field = Code(builder.kept(f"None if {item} is None else {item}.values[{at}]"))
                    builder.store(
                        target, field if kind else builder.converted(field, base_and_domain(fields[at])[0], None)
                    )
            self.body(node.body)
        self._commands.set_found(f"bool({items})")
        self._pass_on()


def _is_dynamic(statement: nodes.Statement) -> bool:
    return isinstance(statement, nodes.Execute) and isinstance(statement.query, nodes.Dynamic)


def _numbers(is_reverse: bool, first: int, last: int, step: int = 1) -> range:
    if step <= 0:
        errors.fail(sqlstate.INVALID_PARAMETER_VALUE, "BY value of FOR loop must be greater than zero")
    return range(first, last - 1, -step) if is_reverse else range(first, last + 1, step)


def _in_batches(numbers: range) -> Iterable[int]:
    """The numbers for a loop whose body is so cheap that one yield point suffices for many iterations."""
    if len(numbers) <= _BATCH:
        return numbers
    return chain.from_iterable(numbers[at : at + _BATCH] for at in range(0, len(numbers), _BATCH) if give_way())


class _Holder:
    """Makes the record that holds the subject of a CASE. Its shape is kept while the type stays."""

    def __init__(self, name: str) -> None:
        self._shape = Shape(((name, TEXT),))

    def __call__(self, subject: Typed) -> Record:
        shape = self._shape
        if subject[1] is not shape.types[0]:
            shape = self._shape = Shape(((shape.names[0], subject[1]),))
        return Record(subject[:1], shape)
