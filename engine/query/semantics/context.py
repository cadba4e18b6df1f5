"""The state of binding a statement: literals, parameters, relation numbers, tables and error positions.

The parameter tuple holds the lifted literals in text order, followed by the user's values. A literal is *pinned* if the
plan depends on its value, as in ORDER BY 1, numeric(10,2) or a LIKE range. Pinned literals are part of the cache key.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field, replace
from functools import partial
from typing import Any, Final, NoReturn

from exdbsql.engine.query.functions.conversions import NAME_CONVERSION, convert
from exdbsql.engine.query.functions.relative_dates import relative_date
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.functions.type_versions import in_present_version, row_types_in
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, Param
from exdbsql.engine.query.ir.per_dictionary import PerDictionary
from exdbsql.engine.query.parser.lexical import Literal, read_number, reader_of
from exdbsql.engine.query.parser.literal_lists import ConstantList, Layout
from exdbsql.engine.query.semantics.expansion import Expansion
from exdbsql.engine.query.semantics.name_log import NameLog
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.txn.routine_host import RoutineCall, Variable
from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.errors import DatabaseError, Hint, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import did_you_mean
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, is_temporary_name, split_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import ALL_NAMES, STORED_PATH, Names, note_names
from exdbsql.schema.model.objects.access import ObjectKey, Requirement
from exdbsql.schema.model.objects.built_ins import BuiltIn
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.row_types import relation_of
from exdbsql.schema.model.objects.table import Table, View
from exdbsql.schema.model.objects.text_search import SEARCH_TYPES, from_folder
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.syntax.parse import ParsedStatement, Placeholders
from exdbsql.schema.types.domain_types import base_and_domain
from exdbsql.schema.types.sql_types import TEXT, SqlType
from exdbsql.schema.values import object_names
from exdbsql.schema.values.object_names import read_oid

STRICT: Final = "strict"
COMPARE: Final = "compare"
OPERAND: Final = "operand"
ASSIGN: Final = "assign"
_NO_OBJECT: Final = -1


@lazy_dataclass()
class Slot:
    """One value of the parameter tuple.

    Attributes:
        type: what its context made it; None while no context has.
        mode: how the value becomes one of that type: `STRICT` (only without loss), `COMPARE` (any number will do where a
            number is compared), `OPERAND` (as `STRICT`, in arithmetic), `ASSIGN` (by the rules of INSERT).
        pinned: the plan depends on the value.
        precision: the declared precision of the type that the context suggested.
        given: the type comes from the value, not from the context.
        is_expression: the literal was bound as one. Others, such as a label or a collation, count as pinned.
        read_as: a type such as regclass, to which each execution converts the text.
    """

    type: SqlType | None = None
    mode: str = STRICT
    pinned: bool = False
    precision: int | None = None
    given: bool = False
    is_expression: bool = False
    read_as: SqlType | None = None

    def reuse(self) -> None:
        """Note a further use, in which the value must be of the slot's type exactly."""
        if self.mode != ASSIGN:
            self.mode = STRICT


@lazy_dataclass()
class StatementContext:
    """The state of binding one statement against one dictionary.

    Attributes:
        only_checks: the plan of a definition is made only to validate it or to find its columns.
        mixes_padding: an expression chooses among char(n) values whose padding can differ.
        layout: set if the text is the sample of one with lists. Their collections count as the last `literals`.
        lifted_values: the values of the text that the sample stands for.
        found_lists, used_lists: the lists that the binder has met, and those that it could extend.
        session_names: in the query of a view, the names of the session. The system catalogs show its database.
        field_call_names: in the query of a materialized view, the names for a call ``row.f`` that a release stored.
        variables: set for a statement of a routine, which has no lifted literals and no other parameters.
        result_collations: for each output column of the query, its collation.
        called: the routine of the dictionary that each call means.
        node_types: if set, it receives the type of each expression.
        bound: the result for each expression, if the dictionary has types.
        declared: the type of each variable and call of a routine. It and its fields may be domains.
        defined_rows: the type that a column definition list gives to a call in FROM.
        procedure: the procedure of a CALL statement.
        inlining: the functions whose bodies are being bound in place of their calls.
        role: in the query of a view, the owner as whom it reads. It is empty for the current role.
        securing: the tables whose policies are being bound.
        concealed: the tables in which a policy or a security barrier hides rows from the statement.
        expansion: set if the size of the statement is limited.
    """

    text: str
    dictionary: Dictionary
    placeholders: Placeholders
    literals: Sequence[Literal]
    tree: syntax.Node | None = None
    slots: list[Slot] = field(default_factory=list)
    slot_of_offset: dict[int, int] = field(default_factory=dict)
    tables: dict[str, Table] = field(default_factory=dict)
    requirements: list[Requirement] = field(default_factory=list)
    functions: Mapping[str, Sequence[Function]] = field(default_factory=dict)
    aggregates: Mapping[str, Any] = field(default_factory=dict)
    next_rel: int = 0
    next_cte: int = 0
    pin_literals: bool = False
    only_checks: bool = False
    has_queries_in_from: bool = False
    reads_xmin: bool = False
    mixes_padding: bool = False
    name_log: NameLog | None = None
    layout: Layout | None = None
    lifted_values: Sequence[Any] = ()
    found_lists: list[ConstantList] = field(default_factory=list)
    used_lists: list[ConstantList] = field(default_factory=list)
    made: dict[str, Any] = field(default_factory=dict)
    session_names: Names | None = None
    field_call_names: Names | None = None
    variables: VariableUses | None = None
    result_collations: dict[int, str] = field(default_factory=dict)
    called: dict[syntax.Node, Routine] = field(default_factory=dict)
    node_types: dict[syntax.Node, SqlType | None] | None = None
    bound: dict[syntax.Node, Expr] = field(default_factory=dict)
    declared: dict[syntax.Node, SqlType] = field(default_factory=dict)
    defined_rows: dict[syntax.Node, SqlType] = field(default_factory=dict)
    procedure: RoutineCall | None = None
    inlining: tuple[Routine, ...] = ()
    role: str = ""
    securing: tuple[str, ...] = ()
    concealed: set[str] = field(default_factory=set)
    expansion: Expansion | None = None
    owner: str = ""
    """The stored name of the table whose expression is being bound."""
    names: Names = field(init=False)

    def __post_init__(self) -> None:
        self.names = Names(self.dictionary, STORED_PATH)  # the planner replaces it for a session's statement
        self.slot_of_offset = {literal.start: i for i, literal in enumerate(self.literals)}
        self.slots = [Slot(literal.type) for literal in self.literals]
        self.slots += [Slot() for _ in range(self.placeholders.count)]

    @classmethod
    def of(cls, parsed: ParsedStatement, dictionary: Dictionary, literals: Sequence[Literal]) -> StatementContext:
        """The context for a parsed statement."""
        return cls(parsed.text, dictionary, parsed.placeholders, literals, parsed.tree)

    @classmethod
    def in_routine(cls, parsed: ParsedStatement, names: Names, variables: VariableUses) -> StatementContext:
        """The context for a statement of a routine."""
        context = cls(parsed.text, names.dictionary, Placeholders("numeric"), (), parsed.tree)
        context.names, context.variables = names, variables
        context.slots = [Slot() for _ in variables.tables]
        context.placeholders.count = len(context.slots)
        for variable in variables.uses:
            context.variable(variable)
        if variables.variables.has_stored_names:
            context.use_stored_names()
        return context

    @property
    def is_isolated(self) -> bool:
        """Whether the statement belongs to a routine that runs without a session."""
        return self.variables is not None and (self.session_names or self.names).path.is_stored

    @property
    def computes_stored_values(self) -> bool:
        """Whether it is an expression of a table or an index. Its results must stay those of the releases."""
        return bool(self.owner) or self.is_isolated

    @property
    def has_c_locale(self) -> bool:
        """Whether the default collation knows only the letters and classes of ASCII."""
        return (
            bool(self.dictionary.database_ctypes) and self.dictionary.ctype_of(self.catalog_names.path.database) == "C"
        )

    @property
    def has_search_objects(self) -> bool:
        """Whether a value of regconfig or regdictionary may name a user-defined object."""
        return bool(self.dictionary.search_configurations or self.dictionary.search_dictionaries)

    def is_indexed(self, routine: Routine) -> bool:
        """Whether an index calls a routine of this name. A query's call must then be bound as that of the index is."""
        return any(self.dictionary.references.keys(("routine", routine.name), "indexes"))

    @property
    def call_names(self) -> Names:
        """The names in which functions and operators are looked up. A new definition has yet to name them exactly."""
        return self.name_log.author.names if self.name_log and self.name_log.author else self.names

    @property
    def catalog_names(self) -> Names:
        """The names with which the catalog functions read and print the names of objects."""
        if not self.owner:
            return self.session_names or self.names
        database, schema = owner_database(self.owner), split_name(self.owner)[1]
        return Names(self.dictionary, STORED_PATH._replace(database=database, schemas=(schema, PUBLIC_SCHEMA)))

    def per_dictionary(self, label: str, make: Callable[[Dictionary], Any]) -> Any:
        """An entry of `Call.names` that reads any definitions. A label has one entry, so that equal calls are equal.

        A table's expressions may run without a session, so their entries keep the present dictionary.
        """
        if label not in self.made:
            if self.catalog_names.path.is_stored:
                note_names(ALL_NAMES)
                self.made[label] = make(self.dictionary)
            else:
                self.made[label] = PerDictionary(make, self.dictionary)
        return self.made[label]

    def use_stored_names(self) -> None:
        """Resolve names as in a stored definition from now on."""
        self.session_names, self.names = self.session_names or self.names, Names(self.dictionary, STORED_PATH)

    def new_rel(self) -> int:
        """A relation number not used yet."""
        self.next_rel += 1
        return self.next_rel

    def new_cte(self) -> int:
        """A number for a common table expression."""
        self.next_cte += 1
        return self.next_cte

    # literals and parameters

    def literal(self, node: syntax.String | syntax.Number) -> Expr:
        """The expression for a literal of the text: a parameter where it was lifted, else a constant."""
        slot = self.slot_of_offset.get(node.start)
        if slot is not None and not self.pin_literals and not self.slots[slot].pinned:
            self.slots[slot].is_expression = True
            return Param(self.slots[slot].type, False, slot)
        literal = self._value_of(node, slot)
        if slot is not None:
            self.slots[slot].pinned = True
        value = Const(literal.type, False, literal.value)
        if self.name_log is not None:
            self.name_log.strings[id(value)] = value, node.start
        return value

    def _value_of(self, node: syntax.String | syntax.Number, slot: int | None) -> Literal:
        if slot is not None:
            return self.literals[slot]
        return Literal(0, node.value, None) if isinstance(node, syntax.String) else read_number(node.text, 0)

    def literal_value(self, node: syntax.String | syntax.Number) -> Any:
        """The value of a literal that the plan depends on."""
        slot = self.slot_of_offset.get(node.start)
        if slot is not None:
            self.slots[slot].pinned = True
        return self._value_of(node, slot).value

    def constant_text(self, arg: Expr) -> str | None:
        """The value of a string literal, to which the plan is then pinned. None for any other expression."""
        if isinstance(arg, Param) and arg.slot < len(self.literals):
            self.slots[arg.slot].pinned = True
            return str(self.literals[arg.slot].value)
        return arg.value if isinstance(arg, Const) and isinstance(arg.value, str) else None

    def readers(self) -> list[Callable[[str], Any] | None]:
        """For each literal, what converts its lifted value to the type that it has by now."""
        return [reader_of(literal, slot.type) for literal, slot in zip(self.literals, self.slots, strict=False)]

    def literal_values(self) -> Sequence[Any]:
        """The values of the literals' slots for this text, for estimates. A list has NULL for its parameters."""
        readers, layout = self.readers(), self.layout
        if layout is None:
            return [
                read(str(one.value)) if read else one.value for one, read in zip(self.literals, readers, strict=True)
            ]
        pairs = zip(self.lifted_values, map(readers.__getitem__, layout.origins), strict=False)
        values = [read(value) if read else value for value, read in pairs]
        return layout.arranged(values + [None] * (len(layout.origins) - len(values)))

    def parameter(self, number: int) -> Param:
        """The user's parameter `number`, from 0."""
        slot = len(self.literals) + number
        self.slots[slot].reuse()
        return Param(self.slots[slot].type, True, slot)

    def variable(self, variable: Variable) -> Expr:
        """The value of a routine's variable."""
        assert self.variables is not None
        if self.variables.values is not None:
            position: int = variable.key
            return self.variables.values[position]
        slot, kind = self.variables.slot(variable), base_and_domain(variable.type)[0]
        if slot == len(self.slots):
            self.slots.append(Slot(kind, given=True))
            self.placeholders.count += 1
        value = in_present_version(self.dictionary, Param(kind, True, slot))
        if value.type != kind or not self.variables.is_expression:
            note_names(*(relation_of(one.name) for one in row_types_in(kind)))
        return value

    def variable_fields(self, variable: Variable) -> list[tuple[str, Expr]]:
        """The names and values of the fields of a variable."""
        record = self.variable(variable)
        return [
            (name, Call(base_and_domain(kind)[0], True, "field", f"{{0}}.values[{i}]", (record,)))
            for i, (name, kind) in enumerate(record.known_type.attributes or ())
        ]

    @property
    def transition_tables(self) -> Mapping[str, SqlType]:
        """The row types of a trigger's transition tables, by name."""
        return {} if self.variables is None else self.variables.tables

    def resolve(self, expr: Expr, target: SqlType, mode: str = STRICT) -> Expr:
        """Give an expression of unknown type the type `target`."""
        if self.name_log is not None:
            self.name_log.note_type(expr, target)
        if target.name in SEARCH_TYPES and self.has_search_objects and (text := self.constant_text(expr)) is not None:
            return Const(target, False, from_folder("named")(target.name, text, self.call_names))
        if target.element and target.element.name in SEARCH_TYPES and self.names.path.is_stored:
            return object_names.with_names(None, self._resolve, expr, target, mode)  # Nothing would follow these names.
        if target.names_objects:
            return self._resolve_names(expr, target, mode)
        return self._resolve(expr, target, mode)

    def _resolve_names(self, expr: Expr, target: SqlType, mode: str) -> Expr:
        """The value stays text until the statement runs, because DDL can change what a name means."""
        text = TEXT
        if isinstance(expr, Param) and expr.slot >= len(self.literals):
            if (target.element or target).is_record:
                return self._resolve(expr, target, mode)
            text = target.represented_as
            if self.slots[expr.slot].type is None:
                self.slots[expr.slot].read_as = target
        return _read_names(self._resolve(expr, text, mode), target, is_compared=mode == COMPARE)

    def _resolve(self, expr: Expr, target: SqlType, mode: str) -> Expr:
        if isinstance(expr, Const):
            if expr.value is None:
                return Const(target, True, None)
            return relative_date(expr, target) or Const(
                target.unconstrained, False, target.unconstrained.parse(expr.value)
            )
        assert isinstance(expr, Param), expr
        slot = self.slots[expr.slot]
        if expr.slot < len(self.literals):
            return self._resolve_literal(expr, slot, target)
        if slot.type is None:
            slot.type, slot.mode = (target if mode == ASSIGN else target.unconstrained), mode
            slot.precision = target.precision
        else:
            slot.reuse()
        return Param(slot.type, True, expr.slot)

    def _resolve_literal(self, expr: Param, slot: Slot, target: SqlType) -> Expr:
        target = target.unconstrained
        if slot.type not in (None, target):
            slot.pinned = True
            value = self.literals[expr.slot].value
            assert isinstance(value, str)
            return Const(target, False, target.parse(value))
        slot.type = target
        return Param(target, False, expr.slot)

    def for_stored_text(self, text: str, tree: syntax.Node, role: str) -> StatementContext:
        """The context for a view or a policy inside this statement, which reads its relations as `role`."""
        inner = StatementContext(text, self.dictionary, Placeholders(), (), tree, role=role, concealed=self.concealed)
        inner.next_rel, inner.next_cte, inner.only_checks = self.next_rel, self.next_cte, self.only_checks
        inner.session_names, inner.securing = self.session_names or self.names, self.securing
        if self.expansion is not None:
            inner.expansion = self.expansion
            self.expansion.add_text(text)
        return inner

    def starred(self, fields: list[tuple[str, Expr]]) -> list[tuple[str, Expr]]:
        """Count the columns of a star towards the size of the statement, and return them."""
        if self.expansion is not None:
            self.expansion.add_columns(fields)
        return fields

    def adopt(self, inner: StatementContext) -> None:
        """Take the counters, tables and requirements of a result of `for_stored_text`."""
        self.next_rel, self.next_cte = inner.next_rel, inner.next_cte
        self.has_queries_in_from |= inner.has_queries_in_from
        self.reads_xmin |= inner.reads_xmin
        self.tables.update(inner.tables)
        self.requirements += [one._replace(role=inner.role) if one.role is None else one for one in inner.requirements]

    def take_over(self, inner: StatementContext, view: View) -> None:
        """Like `adopt`, for the context of a view."""
        if (view.name, "security_barrier") in self.dictionary.access.view_options:
            self.concealed.update(inner.tables)
        self.adopt(inner)

    def role_in(self, view: View) -> str:
        """The role as which a view reaches its relations. It is empty for the current role."""
        access = self.dictionary.access
        is_invoker = (view.name, "security_invoker") in access.view_options
        return "" if is_invoker else access.acl(ObjectKey("view", view.name)).owner

    def require(
        self, relation: Table | View, privilege: str, role: str | None = None, columns: Collection[str] | None = None
    ) -> None:
        """Record a `Requirement` of the statement, or with `role` of a view."""
        if privilege != "SELECT" and isinstance(relation, Table) and relation.query is not None:
            raise self.error(None, f'cannot change materialized view "{relation.name}"', sqlstate.WRONG_OBJECT_TYPE)
        key = ObjectKey("view" if isinstance(relation, View) else "table", relation.name)
        self.requirements.append(Requirement(key, privilege, role, columns))

    def require_built_in(self, function: BuiltIn) -> None:
        """Record that the current role needs EXECUTE on a function, if its name has any list of privileges."""
        if function.name in self.dictionary.guarded_built_ins:
            self.requirements.append(Requirement(function.key(self.catalog_names.path.database), "EXECUTE", ""))

    def require_reads(self, relation: Table | View, names: Sequence[str]) -> Callable[[int | None], None]:
        """Require SELECT on a relation with the columns `names`. Return the `on_read` of its source."""
        self.require(relation, "SELECT", columns=(read := set[str]()))
        return partial(note_read, read, names)

    # names and errors

    def relation_name(self, node: syntax.TableRef) -> str:
        """The stored name of a relation, which need not exist."""
        try:
            return self.names.relation(node.parts)
        except DatabaseError as error:
            self.located(error, node)

    def view(self, node: syntax.TableRef) -> View | None:
        """Resolve a view name, or return None."""
        return self.dictionary.views.get(self.relation_name(node))

    def table(self, node: syntax.TableRef, privilege: str | None = "SELECT") -> Table:
        """Resolve a table name, and require a privilege on the table."""
        if len(node.parts) == 1 and node.parts[0] in self.transition_tables:
            message = f'relation "{node.parts[0]}" cannot be the target of a modifying statement'
            raise NotSupportedError(message, position=node.start, statement=self.text)
        name = self.relation_name(node)
        table = self.dictionary.tables.get(name)
        if table is None:
            refuse_system_relation(name, "changing")  # FROM resolves system relations before tables
            raise self.error(
                node,
                f'relation "{".".join(node.parts)}" does not exist',
                sqlstate.UNDEFINED_TABLE,
                lambda: did_you_mean(name, self.dictionary.tables),
            )
        self.tables[name] = table
        if privilege is not None:
            self.require(table, privilege)
        return table

    def error(self, node: syntax.Node | None, message: str, state: str, hint: Hint = None) -> ProgrammingError:
        """A ProgrammingError at a node's position."""
        return ProgrammingError(message, sqlstate=state, position=_position_of(node), statement=self.text, hint=hint)

    def ambiguous_variable(self, node: syntax.ColumnRef | syntax.Star) -> ProgrammingError:
        """The error for a name that is both a column and a variable."""
        name = ".".join(node.parts) + ".*" * isinstance(node, syntax.Star)
        error = self.error(node, f'column reference "{name}" is ambiguous', sqlstate.AMBIGUOUS_COLUMN)
        error.detail = "It could refer to either a PL/pgSQL variable or a table column."
        return error

    def unsupported(self, node: syntax.Node | None, what: str) -> NotSupportedError:
        """A NotSupportedError at a node's position."""
        return NotSupportedError(f"{what} is not supported", position=_position_of(node), statement=self.text)

    def located(self, error: DatabaseError, node: syntax.Node | None) -> NoReturn:
        """Raise `error`, adding the node's position if it has none."""
        if error.position is None:
            error.position, error.statement = _position_of(node), self.text
        raise error


def note_read(read: set[str], names: Sequence[str], position: int | None) -> None:
    """Add a column to those that need SELECT. None is a system column, which needs it on the whole relation."""
    read.add("" if position is None else names[position])


def _position_of(node: syntax.Node | None) -> int | None:
    return None if node is None else node.start


def _read_names(text: Expr, target: SqlType, *, is_compared: bool) -> Expr:
    """`text` as a `target`. In a comparison, as in ``conrelid::regclass = 't'``, an unknown name equals no value."""
    value = convert(text, target)
    if not (is_compared and target.is_oid_alias and isinstance(value, Call) and value.name == NAME_CONVERSION):
        return value
    return replace(value, template=f"compared_oid({target.name!r}, {{0}})", names=(("compared_oid", _compared_oid),))


def _compared_oid(kind: str, name: str) -> int:
    try:
        return read_oid(kind, name)
    except ProgrammingError:
        return _NO_OBJECT


def owner_database(stored: str) -> str:
    """The database in which an object's expressions look up names. A temporary object uses that of its session."""
    session: Any = object_names.current.get() if is_temporary_name(stored) else None
    database: str = split_name(stored)[0] if session is None else session().names.path.database
    return database
