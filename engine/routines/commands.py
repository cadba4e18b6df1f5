"""Generates the code of the PL/pgSQL statements that contain no others."""

from collections.abc import Sequence
from functools import partial
from typing import Final

from exdbsql.engine.routines import errors, parts, results
from exdbsql.engine.routines.altered_rows import CURRENT
from exdbsql.engine.routines.builder import Builder, Code, tuple_of
from exdbsql.engine.routines.embedded import Dynamic, Embedded
from exdbsql.schema import sqlstate
from exdbsql.schema.lexer.statements import first_keywords
from exdbsql.schema.plpgsql import nodes
from exdbsql.schema.plpgsql.commands import STACKED_ITEMS
from exdbsql.schema.plpgsql.nodes import Reference
from exdbsql.schema.types.catalog_types import is_vector
from exdbsql.schema.types.sql_types import BIGINT, INTEGER, TEXT

ROW_COUNT: Final = "row_count"

_SETTING_FOUND: Final = ("SELECT", "WITH", "VALUES", "TABLE", "INSERT", "UPDATE", "DELETE", "MERGE")


class Commands:
    """Each public method without a result generates one kind of statement.

    Attributes:
        error: in a handler, the source of the error that it has caught.
    """

    def __init__(self, builder: Builder, found: nodes.Variable) -> None:
        self.builder, self._found = builder, found
        self.environment = builder.environment
        self.host = builder.host
        self.error: str | None = None

    # shared parts

    def run(
        self,
        query: nodes.Query,
        finish: results.Finish | None,
        may_have_several: bool = False,
        row_limit: int | None = None,
    ) -> str:
        """Source that runs a query. As in PostgreSQL, `row_limit` does not apply to EXECUTE."""
        builder = self.builder
        if isinstance(query, nodes.Sql):
            prepare, guard = partial(Embedded, finish=finish, row_limit=row_limit), builder.guard(query.inputs)
            source = f"{builder.site(prepare, sql=query)}.run(txn, {builder.inputs(query)})"
            return f"({source} if {guard} else {builder.retyped(query, prepare)})" if guard else source
        inputs = [builder.value(query.command, TEXT).source, *map(self.typed, query.using)]
        dynamic = builder.site(Dynamic, node=query, finish=finish, may_have_several=may_have_several)
        return f"{dynamic}.run(txn, {tuple_of(inputs)})"

    def typed(self, sql: nodes.Sql | None) -> str:
        """The source of an expression as `Typed`."""
        return "None" if sql is None else self.builder.value(sql, None).source

    def set_found(self, source: str) -> None:
        """Set FOUND, if anything reads it."""
        if self._found in self.environment.program.used:
            self.builder.hold(self._found, Code(source, False))

    def count(self, name: str, *, sets_found: bool = True) -> None:
        """Set ROW_COUNT and FOUND from a local."""
        if self.environment.program.reads_row_count:
            self.builder.add(f"{ROW_COUNT} = {name}")
        if sets_found:
            self.set_found(f"{name} > 0")

    def targets(self, targets: Sequence[Reference]) -> results.Targets:
        """The converter of the rows that `store_row` assigns."""
        variable, casts = targets[0].variable, self.environment.casts
        follows = any(self.builder.follows(one.variable) for one in targets)
        if targets[0].field is not None or not variable.is_row:
            return results.Targets(casts, list(map(self.builder.type_of, targets)), follows)
        return results.Targets(casts, None if variable.is_dynamic else variable.type, follows)

    def store_row(self, targets: Sequence[Reference], row: str) -> None:
        """Assign a converted row."""
        builder, variable = self.builder, targets[0].variable
        if targets[0].field is not None or not variable.is_row:
            for at, target in enumerate(targets):
                builder.store(target, Code(f"{row}[{at}]"))
        elif variable.declared is variable.type:
            builder.hold(variable, Code(row, False))
            if builder.follows(variable):
                builder.add(f"if type({row}) is not tuple: {CURRENT} = False")
        else:
            record = builder.kept(f"{builder.constant(variable.type)}.shape(*{row}) if type({row}) is tuple else {row}")
            builder.store(targets[0], builder.from_typed(variable, f"({record}, {record}.shape.composite)"))

    def counted_pair(self, source: str) -> tuple[str, str]:
        """Keep a number of rows and what comes with it in two locals."""
        count, rows = self.builder.module.temporary(), self.builder.module.temporary()
        self.builder.add(f"{count}, {rows} = {source}")
        return count, rows

    def cursor_name(self, cursor: nodes.Variable) -> str:
        """The source of the name of an open cursor."""
        return self.builder.required(self.builder.held(cursor), f'cursor variable "{cursor.name}" is null')

    # statements

    def assign(self, node: nodes.Assign) -> None:
        builder, variable = self.builder, node.variable
        element = variable.declared.element
        match node.path:
            case [] if builder.store_appended(variable, node.value):
                pass
            case []:
                builder.assign(variable, node.value)
            case [str(name)]:
                builder.assign_field(Reference(variable, name), node.value)
            case [nodes.Subscript(None, nodes.Sql() as index, False)] if element and not is_vector(variable.type):
                builder.store_element(variable, builder.value(index, INTEGER), node.value, element)
            case _:
                builder.store_part(variable, self.typed(node.value), list(map(self._step, node.path)))

    def _step(self, step: str | nodes.Subscript) -> str:
        if isinstance(step, str):
            return self.builder.constant(step)
        return self.builder.call(parts.Bounds, self.typed(step.lower), self.typed(step.upper), str(step.is_slice))

    def execute(self, node: nodes.Execute) -> None:
        query = node.query
        is_static = isinstance(query, nodes.Sql)
        words = first_keywords(query.text, 2) if isinstance(query, nodes.Sql) else ()
        if node.targets:
            row_limit = None if words[:1] == ("EXPLAIN",) else 2 if node.is_strict else 1
            finish = results.into(self.targets(node.targets), node, self.environment.prints_strict_parameters)
            count, row = self.counted_pair(self.run(query, finish, True, row_limit))
            self.store_row(node.targets, row)
        else:
            count = self.builder.kept(self.run(query, results.changed if is_static else results.counted, True))
        if words == ("SET", "TRANSACTION"):
            self.builder.add(f"txn = {self.host}.transaction(txn)")
        self.count(count, sets_found=any(word in _SETTING_FOUND for word in words[:1]))

    def perform(self, node: nodes.Perform) -> None:
        self.count(self.builder.kept(self.run(node.query, results.counted)))

    def call(self, node: nodes.Call) -> None:
        builder = self.builder
        outputs = builder.kept(self.run(node.query, results.outputs(node.variables)))
        builder.add(f"txn = {self.host}.transaction(txn)")
        for variable in dict.fromkeys(node.variables.values()):
            with builder.block(f"if {builder.constant(variable)} in {outputs}"):
                builder.store(
                    Reference(variable), builder.from_typed(variable, f"{outputs}[{builder.constant(variable)}]")
                )

    def end_transaction(self, node: nodes.EndTransaction) -> None:
        self.builder.add(f"txn = {self.host}.end_transaction(commit={node.commits}, chain={node.chains})")

    def raise_(self, node: nodes.Raise) -> None:
        builder = self.builder
        if node.pieces or node.condition or node.options:
            values = map(self.typed, (*node.arguments, *(value for _, value in node.options)))
            builder.add(
                builder.call(errors.report, self.host, *map(builder.constant, (node, builder.context)), *values)
            )
        elif self.error is None:
            self._outside_handler("RAISE without parameters")
        else:
            builder.context = ""  # The error keeps the context of its origin.
            builder.add(f"raise {self.error}")

    def _outside_handler(self, what: str) -> None:
        message = f"{what} cannot be used outside an exception handler"
        self.builder.add(self.builder.failure(sqlstate.STACKED_DIAGNOSTICS_WITHOUT_HANDLER, message))

    def assert_(self, node: nodes.Assert) -> None:
        builder = self.builder
        with builder.block(
            f"if {builder.call(errors.checks_assertions, 'txn')} and not {builder.condition(node.condition)}"
        ):
            builder.add(builder.call(errors.fail_assertion, self.typed(node.message)))

    def diagnostics(self, node: nodes.Diagnostics) -> None:
        builder = self.builder
        if node.is_stacked and self.error is None:
            self._outside_handler("GET STACKED DIAGNOSTICS")
            return
        for target, item in node.items:
            name, kind = ROW_COUNT, BIGINT
            if item != "row_count":
                error, attribute = self.error if item in STACKED_ITEMS else None, STACKED_ITEMS.get(item)
                name, kind = (
                    builder.kept(builder.call(errors.diagnostic, str(error), builder.constant(attribute))),
                    TEXT,
                )
            builder.store(target, builder.converted(Code(name, False), kind, builder.type_of(target)))

    def open(self, node: nodes.Open) -> None:
        builder, cursor = self.builder, node.cursor
        values = [
            builder.kept(builder.value_for(one, sql).source)
            for one, sql in zip(cursor.arguments, node.arguments, strict=True)
        ]
        for argument, value in zip(cursor.arguments, values, strict=True):
            builder.store(Reference(argument), Code(value))
        if cursor.is_constant:
            with builder.block(f"if {builder.local(cursor)} is None"):
                builder.add(
                    builder.failure(sqlstate.ERROR_IN_ASSIGNMENT, f'variable "{cursor.name}" is declared CONSTANT')
                )
        opened = f"{self.host}.open_cursor(txn, {builder.local(cursor)}, *{self.run(node.query, None)}, {node.scroll})"
        builder.hold(cursor, Code(opened, False))

    def fetch(self, node: nodes.Fetch) -> None:
        builder, count = self.builder, str(node.count)
        if isinstance(node.count, nodes.Sql):
            count = builder.required(builder.value(node.count, INTEGER), "relative or absolute cursor position is null")
        arguments = f"txn, {self.cursor_name(node.cursor)}, {builder.constant(node.direction)}, {count}"
        if node.targets:
            fetched = f"*{self.host}.fetch({arguments})"
            count, row = self.counted_pair(builder.call(self.targets(node.targets).first, "txn", fetched))
            self.store_row(node.targets, row)
        else:
            count = builder.kept(f"{self.host}.move({arguments})")
        self.count(count)

    def close(self, node: nodes.Close) -> None:
        self.builder.add(f"{self.host}.close_cursor({self.cursor_name(node.cursor)})")
