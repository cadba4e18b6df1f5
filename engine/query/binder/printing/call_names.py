"""Names the functions and built-in operators of a bound text for a reader with another search path.

As in PostgreSQL, a name gets its schema unless the reader's path would resolve it to the same object.
"""

from collections.abc import Iterable, Sequence

from exdbsql.engine.query.binder.functions.calls import is_built_in_function
from exdbsql.engine.query.binder.printing import implicit_casts
from exdbsql.engine.query.binder.routines.routine_lookup import best_routines, values_of, visible_routines
from exdbsql.engine.query.binder.routines.user_operators import best_operators
from exdbsql.engine.query.catalog.member_names import function_schema, operator_sql
from exdbsql.engine.query.functions.established_names import established_names
from exdbsql.engine.query.semantics.context import StatementContext
from exdbsql.schema.extensions.manifests import listing
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import SYSTEM_SCHEMAS, bare_name
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.model.objects.extensions import providers
from exdbsql.schema.model.objects.routines import Routine, user_type_name
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.domain_types import Domain
from exdbsql.schema.types.sql_types import SqlType

Types = Sequence[SqlType | None]


class CallNames:
    """The names for the nodes that `context` has bound. With `is_ddl`, those that have a schema stay as they are."""

    def __init__(self, context: StatementContext, names: Names, is_ddl: bool = False) -> None:
        self.context, self._names, self._is_ddl = context, names, is_ddl
        self.types = context.node_types or {}
        self._without_path = Names(names.dictionary, names.path._replace(schemas=(), is_stored=False))
        self._called = {(node.start, bare_name(one.name)): one for node, one in context.called.items()}

    def function(self, node: syntax.Call) -> str | None:
        """The name in a call, or None if it stays."""
        names, name, args = self._names, bare_name(node.name), values_of(node)
        given = [(kind := self.types.get(one)) and kind.unconstrained for one in args]
        known = given if all(one in self.types for one in args) else None
        if routine := self._called.get((node.start, name)) or self._presumed(node):
            if self._is_ddl and (node.schema or node.name != name):
                return None
            return quote_name(name) if self.finds(node, known, routine) else names.qualified(routine.name)
        if any(one.name in names.extensions for one in providers(name)):
            return f"pg_catalog.{quote_name(name)}"  # `with_shown_members` knows the extension's schema.
        cast = self.context.names.type([*filter(None, (node.schema, node.name))])
        if cast in names.dictionary.types and not is_built_in_function(name):
            return None if self._is_ddl else names.shown_type(cast)
        types = [new or old for new, old in zip(implicit_casts.of_function(name, given), given, strict=True)]
        if not self.finds(node, known, None):
            return (function_schema(name, types, self._without_path) or "pg_catalog.") + quote_name(name)
        schema = function_schema(name, types, names)
        # An extension may overload the name, and ``pg_catalog`` then excludes its function in PostgreSQL.
        is_core = is_built_in_function(name) and not any(
            one.name in names.extensions for one in listing("functions", name)
        )
        is_redundant = node.schema == "pg_catalog" and is_core and not self._is_ddl
        return schema + quote_name(name) if schema or is_redundant or node.name != name else None

    def _presumed(self, node: syntax.Call) -> Routine | None:
        """The routine of a call that can mean no built-in function. It serves if the text did not bind."""
        name = bare_name(node.name)
        is_shared = providers(name) or (node.schema is None and is_built_in_function(name))
        if is_shared or node in self.types or node.schema in SYSTEM_SCHEMAS:
            return None
        return next((one for _, one in visible_routines(self.context.names, node.schema, node.name)), None)

    def finds(self, node: syntax.Call, types: Types | None, routine: Routine | None) -> bool:
        """Whether the call without a schema means `routine`, or for None a built-in function."""
        names, name = self._names, bare_name(node.name)
        visible = [(rank, one) for rank, one in visible_routines(names, None, name) if one.takes(len(node.args))]
        is_built_in = is_built_in_function(name) or bool(providers(name))
        rivals = [one for _, one in visible if one != routine]
        if not (rivals or (routine and is_built_in)):
            return routine is None or bool(visible)
        # With a newer name or named arguments, a built-in function yields to a routine here, but not in PostgreSQL.
        yields = routine and is_built_in and (name not in established_names() or values_of(node) != node.args)
        if types is None or yields or self._takes_domain(rivals):
            return False
        found = best_routines(self.context, names, replace(node, schema=None), visible, types, is_built_in=is_built_in)
        return [one.routine for one in found] == [routine] or not (found or routine)

    def operator(self, op: str, given: Types, declared: Types) -> str:
        """A built-in operator for operands of the `given` types, which it converts to the `declared` ones."""
        names = self._names
        rivals = [one for _, one in names.operators((op,))]
        if rivals and (self._takes_domain(rivals) or any(one.routine for one in best_operators(names, (op,), given))):
            shown = operator_sql(op, declared, self._without_path)
            return f"OPERATOR(pg_catalog.{op})" if shown == op else shown
        return operator_sql(op, declared, names)

    def _takes_domain(self, routines: Iterable[Routine]) -> bool:
        """The recorded types of arguments lack their domains, so such a routine could always win."""
        types = (user_type_name(argument.type) for one in routines for argument in one.inputs)
        return any(name and isinstance(self._names.dictionary.types.get(name), Domain) for name in types)
