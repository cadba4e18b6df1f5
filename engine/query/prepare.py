"""Finds the prepared statement for a SQL text, and caches it.

1. The literals of a text are lifted (`lexical`), and its shape is looked up in `_shapes` or `_list_shapes`.
2. Otherwise, if it has lists of constants (`literal_lists`), the shape of its sample is looked up in `_shapes`.
3. Otherwise the sample or the text is compiled (`compilation`). Other threads that need it wait (`single_flight`).

A shape has one variant per combination of pinned literals, which are those that the plan depends on. These caches are
valid for one version of the definitions. After DDL, they take over each earlier plan whose dependencies still hold
(`plan_dependencies`) when it is next needed. So do the caches of a session with temporary tables or uncommitted DDL.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final
from weakref import WeakKeyDictionary

from exdbsql.engine.mvcc.tables.catalog import Catalog, Definitions, definitions_in_force
from exdbsql.engine.query import storage_compiler  # noqa: F401
from exdbsql.engine.query.compilation import Given, Source, compile_source
from exdbsql.engine.query.explain.statement import explaining
from exdbsql.engine.query.functions.user_functions import UserFunctions
from exdbsql.engine.query.ir.per_dictionary import PerDictionary
from exdbsql.engine.query.parser.explain_options import ExplainOptions, read_explain
from exdbsql.engine.query.parser.lexical import lift_literals
from exdbsql.engine.query.parser.literal_lists import Layout, find_layout
from exdbsql.engine.query.parser.nesting import deeply
from exdbsql.engine.query.prepared import Bound, PreparedStatement, ResultColumn
from exdbsql.engine.query.semantics.code_cache import CodeCache
from exdbsql.engine.query.semantics.parameter_types import ParameterTypes
from exdbsql.engine.query.semantics.plan_dependencies import PlanDependencies, name_states
from exdbsql.engine.query.semantics.plan_shapes import CACHED_SHAPES, LastingShapes, Shape, ShapeKey, make_room
from exdbsql.engine.query.semantics.single_flight import single_flight
from exdbsql.engine.query.semantics.variables import VariableUses
from exdbsql.engine.query.templates import Template
from exdbsql.engine.txn.routine_host import Variable, Variables
from exdbsql.schema.errors import DataError, Error, NotSupportedError, ProgrammingError
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.search_path import DEFAULT_PATH, SearchPath
from exdbsql.schema.syntax.parse import Placeholders, parse_statement
from exdbsql.schema.types.sql_types import SqlType

__all__ = ["Bound", "Planner", "PreparedStatement", "ResultColumn"]

_CACHED_LONG_SHAPES: Final = 16
_LONG_TEXT: Final = 20_000
_FEW_ROWS: Final = 16
_TEMPLATE_BYTES: Final = 3000
_VALUE_BYTES: Final = 200
_EXPLAIN: Final = re.compile(r"\s*(?:--|/\*|explain\b)", re.IGNORECASE)
_new: Final = tuple.__new__


class Planner:
    """Prepares and caches the statements of one catalog. It is thread-safe.

    Planning restarts only after concurrent DDL on an object that the statement depends on.

    Attributes:
        lasting: the plans that may outlive DDL.
        routines: the compiled routines.
        catalog_values: what its plans have derived from the whole dictionary. DDL releases it.
        make_room: called with the size of a new plan before it is cached. It may call `forget`.
    """

    def __init__(
        self,
        catalog: Catalog,
        user_functions: UserFunctions | None = None,
        path: SearchPath = DEFAULT_PATH,
        shared: Planner | None = None,
    ) -> None:
        self._shared = shared
        self.path = path
        self.user_functions = user_functions or UserFunctions()
        self.catalog = catalog
        self.lasting: LastingShapes[Template] = LastingShapes()
        self.routines = CodeCache(CACHED_SHAPES)
        self.catalog_values: WeakKeyDictionary[PerDictionary[Any], None] = WeakKeyDictionary()
        self.make_room: Callable[[int], None] = lambda size: None
        self._plans: _Plans | None = None

    @property
    def shared(self) -> Planner:
        """The planner of the database's own catalog for the same search path and DateStyle. It may be this one."""
        return self._shared or self

    def current(self) -> _Plans:
        """The cache for the definitions in force."""
        plans = self._plans
        if plans is None or plans.database is not self.catalog.in_force:
            made = _Plans(definitions_in_force(self.catalog), self)
            if (plans := self._plans) is not None and plans.database is made.database:  # Another thread was faster.
                return plans
            plans = self._plans = made
            self.lasting.release_dropped()
            for reference in self.catalog_values.keyrefs():
                if (value := reference()) is not None:
                    value.release()
        return plans

    def prepare(self, sql: str, types: ParameterTypes = ()) -> Bound:
        """The prepared statement for a text: the generic plan, or the one for the given parameter `types`.

        Raises ProgrammingError (syntax, names, types), DataError (a literal that its type cannot hold),
        NotSupportedError (what exdbsql lacks, by name); all with `position` where it is known.
        """
        return self._undisturbed(_Plans.prepare, sql, types)

    def prepare_nested(
        self,
        sql: str,
        variables: Variables,
        tables: Mapping[str, SqlType] | None = None,
        known: Sequence[Variable] = (),
        results: Sequence[SqlType] = (),
    ) -> tuple[Bound, tuple[Variable, ...]]:
        """Plan a statement of a routine, and return it with the variables that it uses.

        Its parameters are the rows of each of `tables`, and then the stored values of these variables.

        Args:
            sql: the text, whose literals become constants.
            variables: the names that it sees besides columns.
            tables: the row types of the transition tables, by name.
            known: variables that come first, such as those of an earlier plan.
            results: the types of those result columns of a query that are untyped literals.
        """
        uses = VariableUses(variables)

        def prepared(plans: _Plans) -> Bound:
            nonlocal uses
            uses = VariableUses(variables, tables or {}, list(known), results)
            return plans.prepare_nested(sql, uses)

        return self._undisturbed(prepared), tuple(uses.uses)

    def _undisturbed(self, prepare: Callable[..., Bound], *arguments: Any) -> Bound:
        """DDL changes tables in place, which can make planning fail. A SQL error that repeats has another cause."""
        failure = None
        while True:
            plans = self.current()
            try:
                bound = prepare(plans, *arguments)
            except Exception as error:
                if plans.database is self.catalog.in_force or failure == repr(error):
                    raise
                failure = repr(error) if isinstance(error, Error) else None
                continue
            if plans.database is self.catalog.in_force:
                return bound
            # EXPLAIN belongs to one `_Plans`. The next attempt finds the plan of its statement.
            if bound.statement.kind != "explain" and (now := self.current()).holds(bound.statement.dependencies):
                return bound._replace(dictionary=now.database.dictionary)

    def find(self, sql: str) -> Bound | None:
        """The cached statement for a text's shape, or None. This method never plans."""
        plans, in_force = self._plans, self.catalog.in_force
        if plans is None or in_force is None:
            return None
        return (plans if plans.database is in_force else self.current()).find(sql)

    def prepare_typed(
        self, dependencies: PlanDependencies, dictionary: Dictionary, sql: str, types: ParameterTypes
    ) -> Bound:
        """Plan the text of a generic plan with given parameter types, for a dictionary that may be outdated."""
        plans = self._plans
        if plans is None or plans.database.dictionary is not dictionary:
            plans = _Plans(Definitions(dictionary, dependencies.definitions.tables), self)
        return plans.prepare(sql, types)

    def placeholders(self, sql: str) -> Placeholders:
        """The placeholders of a text, which need not have a generic plan."""
        return deeply(lambda: parse_statement(sql)).placeholders

    def release_dropped(self) -> None:
        """After DDL, discard the plans that hold dropped tables or indexes."""
        if self._plans is not None:
            self.current()
            self.lasting.release_dropped()  # also those that were being planned during the DDL

    def forget(self) -> None:
        """Discard all plans, for example after a change to the user-defined functions."""
        lasting, plans, self.lasting, self._plans = self.lasting, self._plans, LastingShapes(), None
        self.routines = CodeCache(CACHED_SHAPES)
        lasting.clear()  # a plan that a session still holds may refer to these caches
        if plans is not None:
            plans.clear()
        if self._shared is not None:
            self._shared.forget()


class _Plans:
    """The statements that were prepared for the definitions of one moment.

    Attributes:
        database: these definitions.
        visible: their names under the planner's search path.
    """

    def __init__(self, database: Catalog, planner: Planner) -> None:
        self.database = database
        self._states = name_states(database.dictionary, planner.path)
        self.visible = self._states.names
        self._planner = planner.shared
        self._lasting: LastingShapes[Template] = planner.shared.lasting
        self._shapes: dict[ShapeKey, Shape[Template]] = {}
        self._list_shapes: dict[ShapeKey, Shape[Template]] = {}
        self._long_shapes: dict[ShapeKey, Shape[Template]] = {}
        self._is_shared: dict[ShapeKey, bool] = {}
        self._last_layout: tuple[ShapeKey, Layout | None] = (), None

    def clear(self) -> None:
        """Discard all statements."""
        for statements in (self._shapes, self._list_shapes, self._long_shapes, self._is_shared):
            statements.clear()

    def holds(self, dependencies: PlanDependencies) -> bool:
        """Whether a plan is valid for these definitions."""
        return dependencies.hold(self._states, self.database.tables)

    def prepare_nested(self, sql: str, uses: VariableUses) -> Bound:
        """As :meth:`Planner.prepare_nested`."""
        if _EXPLAIN.match(sql) and (options := read_explain(sql)) is not None:
            return self._explain(sql, options, uses)
        key = sql, uses.options()

        def find() -> Template | None:
            plans = self._shape(key)
            variants = plans.known[1].copy().items() if plans else ()
            return next((one for (answers,), one in variants if uses.adopt(answers)), None)

        def plan() -> Template:  # The answers take the place of a pinned literal.
            template = Template(self._compile(Source(sql, uses)).statement, (), {0})
            self._keep(key, template, [uses.answers()], len(sql))
            return template

        template = find() or single_flight((id(self._planner), key), find, plan)
        return Bound(template.statement, (), sql, self.database.dictionary)

    def find(self, sql: str) -> Bound | None:
        """As :meth:`Planner.find`."""
        shape, values = lift_literals(sql)
        plans = self._shapes.get(shape)
        template = (plans and plans.find(values)) or self._known(shape, values, (), len(sql))
        if template is None:
            return None
        return _new(Bound, (template.statement, template.literals(values, sql), sql, self.database.dictionary))

    def prepare(self, sql: str, types: ParameterTypes = ()) -> Bound:
        """As :meth:`Planner.prepare`."""
        if _EXPLAIN.match(sql) and (options := read_explain(sql)) is not None:
            return self._explain(sql, options, types)
        shape, values = lift_literals(sql)
        key, find = (shape, types) if types else shape, partial(self._known, shape, values, types, len(sql))

        def plan() -> Template:
            if (template := self._plan_sample(shape, values, types, len(sql))) is None:
                template = self._compile(Source(sql, types))
                self._keep(key, template, values, len(sql))
            return template

        if (template := find()) is None:
            layout = self._layout(key, shape, types)
            template = single_flight((id(self._planner), layout.key if layout else shape, types), find, plan)
        return Bound(template.statement, template.literals(values, sql), sql, self.database.dictionary)

    def _known(self, shape: tuple[str, ...], values: list[Any], types: ParameterTypes, size: int) -> Template | None:
        """The template of a shape, if that needs no planning."""
        key = (shape, types) if types else shape
        plans = self._list_shapes.get(key)
        template = (plans and plans.find(values)) or self._look_up(key, values)
        if template is not None or (layout := self._layout(key, shape, types)) is None:
            return template
        sample = self._look_up((layout.key, types), layout.sample_values(values))
        return sample and self._from_sample(key, sample, layout, values, size)

    def _look_up(self, key: ShapeKey, values: Sequence[Any]) -> Template | None:
        plans = self._shape(key)
        return None if plans is None else plans.find(values)

    def _shape(self, key: ShapeKey) -> Shape[Template] | None:
        plans = self._shapes.get(key) or (self._long_shapes.get(key) if self._long_shapes else None)
        if plans is None and (plans := self._lasting.get(key, self.holds)) is not None:  # from before the last DDL
            make_room(self._shapes, CACHED_SHAPES)
            plans = self._shapes.setdefault(key, plans)
        return plans

    def _layout(self, key: ShapeKey, shape: tuple[str, ...], types: ParameterTypes) -> Layout | None:
        """A new text is looked up before it is planned, so the last result is kept."""
        last, layout = self._last_layout
        if last != key:
            layout = find_layout(shape, takes_parameters=not types)
            self._last_layout = key, layout
        return layout

    def _plan_sample(
        self, shape: tuple[str, ...], values: list[Any], types: ParameterTypes, size: int
    ) -> Template | None:
        """Plan the sample of a shape with lists. None means that the text itself must be planned."""
        key = (shape, types) if types else shape
        layout = self._layout(key, shape, types)
        if layout is None:
            return None
        sample_key = layout.key, types
        make_room(self._is_shared, CACHED_SHAPES)
        if sample_key not in self._is_shared and _loses_short_forms(layout):
            self._is_shared[sample_key] = True  # once a second length shows that the statement varies
            return None
        if not self._is_shared.get(sample_key, True):
            return None
        source = Source(layout.sample_text(values), types, layout, values.copy())
        try:
            sample = deeply(partial(compile_source, source, self.database, self._states, self._planner))
        except ProgrammingError, NotSupportedError, DataError:  # The text has the right position.
            return None
        if sample is None:
            self._is_shared[sample_key] = False
            return None
        self._keep(sample_key, sample, layout.sample_values(values), len(source.text))
        return self._from_sample(key, sample, layout, values, size)

    def _from_sample(self, key: ShapeKey, sample: Template, layout: Layout, values: list[Any], size: int) -> Template:
        template = sample.for_lists(layout, len(values))
        self._planner.make_room(_TEMPLATE_BYTES + 3 * size + _VALUE_BYTES * len(layout.origins))
        self._add(self._list_shapes, key, template, values, size)
        return template

    def _keep(self, key: ShapeKey, template: Template, values: Sequence[Any], size: int) -> None:
        self._planner.make_room(template.statement.size_bytes)
        plans = self._add(self._shapes, key, template, values, size)
        if size < _LONG_TEXT:
            committed = self._planner.current()
            self._lasting.add(key, plans if committed is self else plans.only(committed.holds))

    def _add(
        self,
        shapes: dict[ShapeKey, Shape[Template]],
        key: ShapeKey,
        template: Template,
        values: Sequence[Any],
        size: int,
    ) -> Shape[Template]:
        shapes, limit = (shapes, CACHED_SHAPES) if size < _LONG_TEXT else (self._long_shapes, _CACHED_LONG_SHAPES)
        if (plans := shapes.get(key)) is None:
            make_room(shapes, limit)
            plans = shapes.setdefault(key, Shape())
        plans.add(template, template.pinned, values)
        return plans

    def _compile(self, source: Source) -> Template:
        template = deeply(partial(compile_source, source, self.database, self._states, self._planner))
        assert template is not None
        return template

    def _explain(self, sql: str, options: ExplainOptions, given: Given) -> Bound:
        text = " " * options.start + sql[options.start :]
        inner = self.prepare_nested(text, given) if isinstance(given, VariableUses) else self.prepare(text, given)
        return Bound(explaining(inner, options, self.prepare), inner.literals, sql, inner.dictionary)


def _loses_short_forms(layout: Layout) -> bool:
    """Whether the text's own plan could have a short form that the plan of its sample lacks."""
    is_short = all(one.count <= _FEW_ROWS for one in layout.lists)
    return is_short and layout.has_parameters
