"""Parses the body of a PL/pgSQL routine: its options, blocks, conditionals and loops.

As in PostgreSQL, the parser resolves variables, labels and the types of declarations. It only finds the ends of
embedded SQL, whose names are resolved when it runs.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import Error, OperationalError
from exdbsql.schema.plpgsql import commands, cursors, nodes
from exdbsql.schema.plpgsql.conditions import OTHERS, states_of
from exdbsql.schema.plpgsql.declarations import read_declarations
from exdbsql.schema.plpgsql.source import SELECT, Heading, Source, Types
from exdbsql.schema.syntax.reader import END, NUMBER
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.types.sql_types import INTEGER, RECORD, TEXT

MAX_DEPTH: Final = 64
"""How deeply statements may be nested. Python allows 100 levels of indentation."""

MAX_LOOPS: Final = 16
"""How deeply loops, labelled blocks and blocks with handlers may be nested. Python allows 20 such blocks."""

SUBJECT: Final = "case subject"
"""The name of the variable, and of its field, that holds the subject of a CASE."""

_COMMANDS: Final[dict[str, Callable[[Source], nodes.Statement]]] = {
    "assert": commands.read_assert,
    "call": commands.read_call,
    "close": cursors.read_close,
    "commit": commands.read_transaction_end,
    "continue": commands.read_exit,
    "do": commands.read_call,
    "execute": commands.read_execute,
    "exit": commands.read_exit,
    "fetch": cursors.read_fetch,
    "get": commands.read_diagnostics,
    "move": cursors.read_move,
    "open": cursors.read_open,
    "perform": commands.read_perform,
    "raise": commands.read_raise,
    "return": commands.read_return,
    "rollback": commands.read_transaction_end,
}
_KINDS: Final[dict[type, str]] = {
    nodes.Assign: "assignment",
    nodes.Block: "statement block",
    nodes.ForRange: "FOR with integer loop variable",
    nodes.ForCursor: "FOR over cursor",
    nodes.Foreach: "FOREACH over array",
    nodes.ReturnNext: "RETURN NEXT",
    nodes.ReturnQuery: "RETURN QUERY",
}
_ENDS: Final = ("end", "else", "elsif", "elseif", "when", "exception")


def parse_body(
    text: str, heading: Heading, types: Types, check_syntax: Callable[[str], None] | None = None
) -> nodes.Program:
    """Parse a body. `check_syntax` gets each embedded statement.

    Raises:
        ProgrammingError: with a position in `text` or a context.
        OperationalError: 54001, the nesting exceeds `MAX_DEPTH` or `MAX_LOOPS`.
    """
    source = Source(text, heading, types, check_syntax)
    try:
        return _Parser(source).program()
    except Error as error:
        if error.position is None:
            error.context = compilation_context(heading.name, source.line_of(source.reader.end))
        raise


def compilation_context(name: str, line: int) -> str:
    """The context of an error in a body that has no position."""
    return f'compilation of PL/pgSQL function "{name}" near line {line}'


class _Parser:
    def __init__(self, source: Source) -> None:
        self.source, self.reader = source, source.reader
        self.depth = 0
        self.loops = self.most_loops = 0
        self.reads_row_count = False

    def program(self) -> nodes.Program:
        source, reader = self.source, self.reader
        options = {}
        allowed = {
            "variable_conflict": ("error", "use_variable", "use_column"),
            "print_strict_params": ("on", "off"),
        }
        while reader.accept("#"):
            option = reader.accept_one_of(*allowed)
            if option is None or reader.key not in allowed[option]:
                raise source.error_near()
            options[option] = reader.take().value
        block = self._block(self._label())
        if reader.key != END:
            raise source.error_near()
        return nodes.Program(block, options, frozenset(source.used), self.reads_row_count)

    @recursive
    def _body(self) -> nodes.Body:
        self.depth += 1
        if self.depth > MAX_DEPTH:
            raise _too_deep(f"at most {MAX_DEPTH} levels of statements")
        statements = []
        while self.reader.key not in _ENDS or self._is_assignment():
            if not self.reader.accept("null"):
                statements.append(self._statement())
            self.source.expect(";")
        self.depth -= 1
        return statements

    def _is_assignment(self) -> bool:
        return self.source.is_name() and self.reader.peek() in (":=", "=", "[", ".")

    def _statement(self) -> nodes.Statement:
        source, reader = self.source, self.reader
        label = self._label()
        line, word = source.line, reader.key
        statement: nodes.Statement
        if word in ("declare", "begin"):
            return self._block(label)
        if word in ("loop", "while", "for", "foreach"):
            statement = self._loop(label)
        elif label:
            raise source.error_near()
        elif word in ("if", "case"):
            statement = self._conditional()
        elif self._is_assignment():
            statement = commands.read_assignment(source)
        elif word in _COMMANDS:
            reader.take()
            statement = _COMMANDS[word](source)
        elif source.is_name():
            statement, word = commands.read_sql(source), ""
        else:
            raise source.error_near()
        statement.line, statement.kind = line, _kind(statement, word)
        if isinstance(statement, nodes.Diagnostics):
            self.reads_row_count |= any(item == "row_count" for _, item in statement.items)
        return statement

    def _label(self) -> str:
        if not self.reader.accept("<<"):
            return ""
        name = self.source.name()
        self.source.expect(">>")
        return name

    def _end_label(self, label: nodes.Label) -> None:
        if self.source.is_name():
            start, name = self.reader.start, self.source.name()
            if not label.name:
                raise self.source.error(f'end label "{name}" specified for unlabeled block', start)
            if name != label.name:
                raise self.source.error(f'end label "{name}" differs from block\'s label "{label.name}"', start)

    @contextmanager
    def _scope(self, label: nodes.Label, *variables: nodes.Variable) -> Iterator[None]:
        source, outer, loops = self.source, self.source.scope, self.loops
        source.scope = nodes.Scope(outer, label, {variable.name: variable for variable in variables})
        self.loops += label.is_loop or bool(label.name)
        self._reach(self.loops)
        yield
        source.scope, self.loops = outer, loops

    def _reach(self, loops: int) -> None:
        self.most_loops = max(self.most_loops, loops)
        if loops > MAX_LOOPS:
            raise _too_deep(f"at most {MAX_LOOPS} levels of loops, labelled blocks and blocks with EXCEPTION")

    def _block(self, name: str) -> nodes.Block:
        source, reader, label = self.source, self.reader, nodes.Label(name)
        with self._scope(label):
            variables = read_declarations(source) if reader.key == "declare" else []
            line, most_outside, self.most_loops = source.line, self.most_loops, self.loops
            source.expect("begin")
            block = nodes.Block(label, variables, self._body())
            if reader.accept("exception"):
                self._reach(self.most_loops + 1)
                self._handlers(block)
            self._reach(most_outside)
        source.expect("end")
        self._end_label(label)
        block.line, block.kind = line, _KINDS[nodes.Block]
        return block

    def _handlers(self, block: nodes.Block) -> None:
        source = self.source
        block.error_variables = [nodes.Variable(name, TEXT, is_constant=True) for name in ("sqlstate", "sqlerrm")]
        for variable in block.error_variables:
            source.scope = source.scope.with_variable(variable.name, variable)
        handlers: list[nodes.Handler] = []
        while not handlers or self.reader.key == "when":
            source.expect("when")
            conditions = self._condition()
            while self.reader.accept("or"):
                conditions += self._condition()
            source.expect("then")
            handlers.append(nodes.Handler(conditions, self._body()))
        block.handlers = handlers

    def _condition(self) -> list[str]:
        name = self.source.name()
        if name == "sqlstate":
            return [commands.read_sqlstate(self.source)]
        return [OTHERS] if name == OTHERS else states_of(name)

    def _conditional(self) -> nodes.If:
        source, reader = self.source, self.reader
        word, subject, holder = reader.take().value, None, None
        if word == "case":
            if reader.key != "when":
                subject = source.expression("when")
                holder = nodes.Variable(SUBJECT, RECORD, collation=source.heading.collation)
            reader.take()
        branches: list[tuple[nodes.Sql, nodes.Body]] = []
        while not branches or reader.accept_one_of(*(("when",) if word == "case" else ("elsif", "elseif"))):
            condition = source.expression("then") if holder is None else self._comparison(holder)
            reader.take()
            branches.append((condition, self._body()))
        otherwise = self._body() if reader.accept("else") else None if word == "case" else ()
        source.expect("end", word)
        return nodes.If(branches, otherwise, subject, holder)

    def _comparison(self, holder: nodes.Variable) -> nodes.Sql:
        """The condition for the values after WHEN."""
        values = self.source.expression("then")
        text = f'{SELECT}"{SUBJECT}"."{SUBJECT}" IN ({values.text.removeprefix(SELECT)})'
        scope = nodes.Scope(values.scope, nodes.Label(""), {SUBJECT: holder})
        return nodes.Sql(text, scope, [nodes.Reference(holder, SUBJECT), *values.mentions], values.shown)

    def _loop(self, name: str) -> nodes.Loop:
        source, reader, label = self.source, self.reader, nodes.Label(name, is_loop=True)
        loop: nodes.Loop
        if reader.accept("for"):
            loop = self._for(label)
        elif reader.accept("foreach"):
            loop = self._foreach(label)
        else:
            loop = nodes.While(label, (), source.expression("loop") if reader.accept("while") else None)
        source.expect("loop")
        with self._scope(label, *([loop.variable] if isinstance(loop, (nodes.ForRange, nodes.ForCursor)) else [])):
            self.loops += isinstance(loop, nodes.ForCursor)  # One more block closes the cursor.
            self._reach(self.loops)
            loop.body = self._body()
        source.expect("end", "loop")
        self._end_label(label)
        return loop

    def _for(self, label: nodes.Label) -> nodes.Loop:
        source, reader = self.source, self.reader
        first, start = reader.at, reader.start
        names = reader.list_of(lambda _: source.dotted_name())
        source.expect("in")
        name, cursor = names[0][-1], cursors.next_cursor(source)
        if cursor is not None:
            if len(names) > 1:
                raise source.error("cursor FOR loop must have only one target variable", start)
            if cursor.query is None:
                raise source.error("cursor FOR loop must use a bound cursor variable")
            arguments = cursors.read_arguments(source, cursors.read_cursor(source))
            return nodes.ForCursor(label, (), nodes.Variable(name, RECORD), cursor, arguments)
        after_in, is_reverse = reader.at, reader.peek() != "(" and reader.accept("reverse")
        tokens = source.skip_to(["loop", ".."])
        if reader.accept(".."):
            if len(names) > 1:
                raise source.error("integer FOR loop must have only one target variable", start)
            if reader.keys[tokens[0]] == "reverse":
                tokens, is_reverse = tokens[1:], True
            low, high = source.expression_of(tokens), source.expression("loop", "by")
            step = source.expression("loop") if reader.accept("by") else None
            return nodes.ForRange(label, (), nodes.Variable(name, INTEGER), low, high, step, is_reverse)
        if is_reverse:
            raise source.error("cannot specify REVERSE in query FOR loop", reader.tokens[after_in].start)
        if len(names) == 1 and source.scope.find(names[0]) is None:
            message = "loop variable of loop over rows must be a record variable or list of scalar variables"
            raise source.error(message, start)
        reader.move_to(first)
        targets = source.targets()
        reader.move_to(after_in)
        return nodes.ForQuery(label, (), targets, commands.read_query(source, "loop"))

    def _foreach(self, label: nodes.Label) -> nodes.Loop:
        source, reader = self.source, self.reader
        if source.is_name() and reader.peek() != "." and not source.scope.find([reader.tokens[reader.at].value]):
            raise source.error("loop variable of FOREACH must be a known variable or list of variables")
        targets, dimensions = source.targets(), 0
        if reader.accept("slice"):
            digits = reader.tokens[reader.at].value
            if reader.key != NUMBER or not digits.isdigit() or len(digits) > 9:
                raise source.error_near()
            dimensions = int(reader.take().value)
        source.expect("in", "array")
        return nodes.Foreach(label, (), targets, dimensions, source.expression("loop"))


def _kind(statement: nodes.Statement, word: str) -> str:
    match statement:
        case nodes.ForQuery(query=query):
            return "FOR over EXECUTE statement" if isinstance(query, nodes.Dynamic) else "FOR over SELECT rows"
        case nodes.Diagnostics(is_stacked=is_stacked):
            return "GET STACKED DIAGNOSTICS" if is_stacked else "GET DIAGNOSTICS"
    return _KINDS.get(type(statement)) or word.upper() or "SQL statement"


def _too_deep(limit: str) -> OperationalError:
    return OperationalError("the routine is nested too deeply", sqlstate=sqlstate.STATEMENT_TOO_COMPLEX, hint=limit)
