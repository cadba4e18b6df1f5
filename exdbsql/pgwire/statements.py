"""Prepared statements: their parameter types, result columns and parameter values.

A parameter with a declared type gets a cast in the text, so that the session's caches tell the declarations apart. The
planner infers the other types. Values never become part of a statement's text.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import chain
from struct import Struct
from typing import Any, Final
from weakref import ref

from exdbsql.cluster.information import ExchangeReport
from exdbsql.commands.placeholders import placeholder_number, replace_placeholders, with_casts, without_arguments
from exdbsql.commands.planning.statement_cache import PlannedStatement
from exdbsql.commands.show import eviction_answer, exchange_answer, quarantine_answer
from exdbsql.commands.statement import Control
from exdbsql.commands.syntax.catalog_update_syntax import read_catalog_update
from exdbsql.commands.syntax.control import CreateTableAs, Show, parse_control
from exdbsql.commands.syntax.cursor_syntax import Declare, Fetch
from exdbsql.commands.syntax.exchange_syntax import Evict, Exchange, Quarantine
from exdbsql.commands.syntax.prepared_syntax import Execute, Prepare
from exdbsql.commands.syntax.select_into import read_select_into
from exdbsql.common.binary_values import binary_codec, decode_text
from exdbsql.common.result import Shape
from exdbsql.engine.query.functions.relative_dates import has_dates
from exdbsql.pgwire.backend import ResultTypeChanged
from exdbsql.pgwire.frontend import binary_flags, bind_layout
from exdbsql.schema import sqlstate as states
from exdbsql.schema.ddl.parser import is_ddl
from exdbsql.schema.errors import Error, ProgrammingError, ProtocolError
from exdbsql.schema.isolation.lock_modes import TableLocks
from exdbsql.schema.lexer.statements import first_keywords, first_word, split_statements
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.objects.row_types import row_type
from exdbsql.schema.model.objects.text_search import SEARCH_TYPES
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import CHAR, REAL, TEXT, SqlType, array_of
from exdbsql.schema.types.type_names import stored_type_sql
from exdbsql.schema.values.date_style import DEFAULT
from exdbsql.schema.values.input_clock import is_relative
from exdbsql.schema.values.object_names import with_names
from exdbsql.session.session import Session

Decoder = Callable[[bytes], Any]

_VALUE_BYTES: Final = 200
_UNSPECIFIED: Final = (0, 705)
_VOID: Final = 2278
_NULL_LENGTH: Final = 2**32 - 1
_read_length: Final = Struct("!I").unpack_from
NO_ROWS: Final = Shape("")


class PlanOutline:
    """What the protocol needs of a plan. The plan itself would keep the rows of dropped tables in an idle session."""

    __slots__ = ("dictionary", "gives_rows", "shape", "statement", "table_locks", "writes")

    def __init__(self, plan: PlannedStatement) -> None:
        self.statement, self.dictionary, self.shape = ref(plan.statement), plan.dictionary, plan.shape
        self.gives_rows, self.writes = plan.gives_rows, plan.writes
        self.table_locks: TableLocks = plan.table_locks


class Statement:
    """One statement of a client, without parameters.

    Attributes:
        text: what the session runs; empty for an empty query.
        offset: where it begins in the client's text.
        word: its first keyword.
        is_simple: whether it belongs to a Query, whose answer includes the RowDescription.
    """

    __slots__ = ("_shifts", "is_simple", "offset", "plan", "text", "word")

    def __init__(self, text: str, offset: int, word: str) -> None:
        self.text, self.offset, self.word = text, offset, word
        self.is_simple = True
        self.plan: PlanOutline | None = None
        self._shifts: Sequence[tuple[int, int]] = ()

    def locate(self, error: Error) -> None:
        """Make the position of an error refer to the client's text."""
        position = error.position
        if position is not None:
            is_own = error.statement is None or len(error.statement) == len(self.text)
            shift = self.offset + sum(by for start, by in self._shifts if start <= position)
            error.position = position + shift if is_own else None

    def shape(self, session: Session) -> Shape:
        """The result's columns, without any effect of the statement."""
        if self.plan is not None:
            return self.plan.shape
        if self.word not in DESCRIBED_LATE:
            return NO_ROWS
        match parse_control(self.text):
            case Show():
                return session.run(self.text)[0]
            case Fetch(name) if name in session.block.cursors:
                return session.block.cursors[name].shape
            case Execute(explain=explain) if explain:
                return session.plan(f"{explain} SELECT").shape  # Only the options decide the column.
            case Execute(name) if name in session.prepared:
                return from_sql(session, session.prepared[name]).shape(session)
            case Exchange():
                return exchange_answer(self.word, ExchangeReport({}))[0]
            case Quarantine():
                return quarantine_answer(ExchangeReport())[0]
            case Evict():
                return eviction_answer(ExchangeReport())[0]
        return NO_ROWS


def statements_of(sql: str) -> list[Statement]:
    """The statements of a Query message. An empty query has one empty statement."""
    text = sql.rstrip("; \t\r\n")
    if ";" not in text and (word := first_word(text)):
        return [Statement(text, 0, word)]
    return [Statement(text, at, first_word(text)) for text, at in split_statements(sql)] or [Statement("", 0, "")]


DESCRIBED_LATE: Final = frozenset(
    {"SHOW", "DESCRIBE", "FETCH", "EXECUTE", "EXPLAIN", "SCATTER", "GATHER", "EVICT", "QUARANTINE"}
)
"""Utility statements that return rows."""


class ParsedStatement(Statement):
    """The result of Parse.

    Attributes:
        source: the text that the client sent.
        oids: the parameter types.
        plan: the latest plan, or None for a utility statement.
        result_formats: the packed result formats of the last Bind.
    """

    def __init__(self, session: Session, sql: str, oids: Sequence[int]) -> None:
        parts = statements_of(sql)
        if len(parts) > 1:
            raise ProgrammingError(
                "cannot insert multiple commands into a prepared statement", sqlstate=states.SYNTAX_ERROR
            )
        super().__init__(parts[0].text, parts[0].offset, parts[0].word)
        self.is_simple = False
        self.source = sql
        declared = {n: _declared_type(oid, session) for n, oid in enumerate(oids) if oid not in (*_UNSPECIFIED, _VOID)}
        if unused := {n for n, oid in enumerate(oids) if oid == _VOID}:
            self.text = self.text if self.word == "CALL" else without_arguments(self.text, unused)
        try:
            if declared:
                names = {kind: session.names.shown_sql(stored_type_sql(kind)) for kind in set(declared.values())}
                casts = {n: f"(${n + 1}::{names[kind]})" for n, kind in declared.items()}
                self.text, self._shifts = replace_placeholders(self.text, casts)
            inferred = self._plan(session) if self.text else []
        except Error as error:
            session.redact(error)
            self.locate(error)
            raise
        self._first_plan, self._cache = self.plan, ref(session.plans.statements)
        self._object_names = session.plans.object_names
        self._used = len(inferred)
        inferred += [TEXT] * (len(oids) - len(inferred))
        self._types = [declared.get(n, kind) for n, kind in enumerate(inferred)]
        self.oids = [
            oids[n] if n in declared else session.dictionary.oid_of.type(kind) for n, kind in enumerate(inferred)
        ]
        self.type_names = tuple(map(str, self._types))
        self._encoding, self._header, self.result_formats = "", b"", b""
        self._trailer: bytes | None = None
        self._decoders: list[Decoder] = []

    def _plan(self, session: Session) -> list[SqlType]:
        """Plan the statement, and return the types of its placeholders."""
        control: Control | None = parse_control(self.text)
        if control is None and "into" in self.text.lower() and first_keywords(self.text, 1) != ("INSERT",):
            control = read_select_into(self.text)
        if control is None and "pg_constraint" in self.text.lower():
            control = read_catalog_update(self.text)
        if isinstance(control, Declare | CreateTableAs) and any(map(placeholder_number, scan(control.query))):
            plan = session.plan(control.query)
        elif isinstance(control, Exchange | Evict | Quarantine) and control.where.placeholders.count:
            plan = session.plan(control.where.query)
        elif control is None and not is_ddl(first_keywords(self.text)):
            plan = session.plan(self.text)
            self.plan = PlanOutline(plan)
        else:
            return []
        return [(slot.read_as or slot.type or TEXT).unconstrained for slot in plan.statement.slots]

    def is_current(self, session: Session) -> bool:
        """Whether parsing the same text again would give the same statement."""
        plan = self._first_plan
        if plan is None:
            return not self.oids
        known = session.known_plan(self.text)
        return known is not None and known.statement is plan.statement() and plan.dictionary is session.dictionary

    def needs_planning(self, session: Session) -> bool:
        """Whether the definitions or the search path have changed since the latest plan."""
        plan, plans = self.plan, session.plans
        return plan is not None and (
            plan.dictionary is not plans.catalog.dictionary or self._cache() is not plans.statements
        )

    def plan_again(self, session: Session) -> None:
        """Replace the plan. Raise 0A000 if the result columns differ from those that the client knows."""
        old, new = self.plan, session.plan(self.text)
        if old is not None and old.shape.columns != new.shape.columns:
            raise ResultTypeChanged
        self.plan, self._cache = PlanOutline(new), ref(session.plans.statements)

    def decode(self, data: bytes, encoding: str) -> tuple[Any, ...]:
        """The parameter values of a Bind message, from what follows its two names. This sets `result_formats`.

        A client repeats the bytes before and after the values, so they are only examined when they change.
        """
        if encoding != self._encoding or not data.startswith(self._header):
            with_names(self._object_names, self._choose_decoders, data, encoding)
        at = len(self._header)
        values: list[Any] = []
        try:
            for decode in self._decoders:
                (length,) = _read_length(data, at)
                at += 4
                if length == _NULL_LENGTH:
                    values.append(None)
                else:
                    values.append(decode(data[at : (at := at + length)]))
        except Error as error:
            error.position, error.context = None, f"portal parameter ${len(values) + 1}"
            raise
        if data[at:] != self._trailer:
            self.result_formats, self._trailer = bind_layout(data)[2], data[at:]
        return tuple(values[: self._used])

    def _choose_decoders(self, data: bytes, encoding: str) -> None:
        formats, count, _ = bind_layout(data)
        if count != len(self.oids):
            raise ProtocolError(
                f"bind message supplies {count} parameters, but the prepared statement requires {len(self.oids)}"
            )
        flags = binary_flags(formats, count, "parameters")
        self._decoders = [
            _decoder(self._types[n], flags[n], encoding) if n < self._used else bytes for n in range(count)
        ]
        self._encoding, self._header = encoding, data[: len(formats) + 4]


@lazy_dataclass(frozen=True)
class NamedStatement(Prepare):
    """An entry of `Session.prepared`: Parse and PREPARE share their names, so DEALLOCATE applies to both."""

    statement: ParsedStatement

    @property
    def size_bytes(self) -> int:
        """An estimate of the memory that it keeps."""
        plan = self.statement.plan
        values = len(self.statement.oids) + len(plan and plan.shape.columns or ())
        return len(self.name) + len(self.text) + len(self.source) + _VALUE_BYTES * values


def from_sql(session: Session, prepared: Prepare) -> ParsedStatement:
    """The statement for an entry of `Session.prepared`."""
    if isinstance(prepared, NamedStatement):
        return prepared.statement
    return ParsedStatement(session, with_casts(prepared.text, prepared.types), ())


@lru_cache(256)
def _built_in_type(oid: int) -> SqlType | None:
    definition = TYPES.by_oid(oid)
    if definition is None or definition.conversions is None:
        return None
    return SqlType(definition.name) if oid == definition.oid else array_of(SqlType(definition.name))


def _declared_type(oid: int, session: Session) -> SqlType:
    if (kind := _built_in_type(oid)) is not None:
        return kind
    names = session.names
    rows = (row_type(table) for table in names.dictionary.tables.values() if names.in_database(table.name))
    for element in chain(names.types.values(), rows):
        for kind in (element,) if base_and_domain(element)[0].is_array else (element, array_of(element)):
            if session.dictionary.oid_of.type(kind) == oid:
                return kind
    raise ProgrammingError(f"type with OID {oid} does not exist", sqlstate=states.UNDEFINED_OBJECT)


def _reads_definitions(kind: SqlType) -> bool:
    """Whether the text of a value has the name of an object or the label of an enum."""
    return any(one.is_enum or one.is_oid_alias or one.name in SEARCH_TYPES for one in kind.scalar_types)


def _decoder(kind: SqlType, is_binary: bool, encoding: str) -> Decoder:
    element, parse = kind.element or kind, kind.parse
    # A float would make its parameter double precision. Only the execution has the session's current definitions.
    stays_text = element == REAL or _reads_definitions(kind)
    if (kind.is_text and kind != CHAR) or kind.is_enum or (stays_text and not is_binary):
        return lambda data: decode_text(data, encoding)
    if not is_binary and kind.is_integer:
        safe = 4 if kind.name == "smallint" else 9  # digits that are always in range
        return lambda data: (
            int(data) if len(data) <= safe and data.removeprefix(b"-").isdigit() else parse(decode_text(data, encoding))
        )
    if not is_binary and has_dates(kind):  # Execute reads 'now', in its transaction.
        return lambda data: text if is_relative(text := decode_text(data, encoding)) else parse(text)
    if not is_binary:
        return lambda data: parse(decode_text(data, encoding))
    decode = binary_codec(kind, encoding).decode
    # The text has the default style, because the name of a time zone can be ambiguous.
    return (lambda data: DEFAULT.run(kind.format, decode(data))) if stays_text else decode
