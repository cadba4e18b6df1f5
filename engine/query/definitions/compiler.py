"""The functions that storage and the dictionary call. `prepare` registers them."""

from functools import partial
from typing import Final

from exdbsql.engine.mvcc.tables.definition_compiler import DefinitionCompiler
from exdbsql.engine.query.binder.functions.calls import is_built_in_function
from exdbsql.engine.query.definitions.body_resolution import named_columns, resolved_body
from exdbsql.engine.query.definitions.expression_checks import (
    bind_expression,
    change_is_volatile,
    check_definitions,
    check_is_volatile,
    default_is_stable,
    default_is_volatile,
)
from exdbsql.engine.query.definitions.index_functions import index_function, part_types
from exdbsql.engine.query.definitions.partition_keys import check_partition_key, partition_key_types
from exdbsql.engine.query.definitions.routine_resolution import (
    BindStatement,
    called_routines,
    is_member,
    named_routine,
    qualified_statement,
    result_type,
)
from exdbsql.engine.query.definitions.row_functions import (
    accepted_function,
    change_function,
    condition_function,
    default_function,
    row_functions,
)
from exdbsql.engine.query.definitions.view_checks import check_view, check_views
from exdbsql.engine.query.definitions.view_resolution import (
    adapted_query,
    column_names,
    followed_query,
    resolved_query,
    used_columns,
)
from exdbsql.engine.query.filters.predicates import row_filter
from exdbsql.schema.changes.view_dependencies import ViewResolver

COMPILER: Final = DefinitionCompiler(
    row_functions=row_functions,
    accepted_function=accepted_function,
    condition_function=condition_function,
    default_function=default_function,
    change_function=change_function,
    index_function=index_function,
    row_filter=row_filter,
    part_types=part_types,
    check_is_volatile=check_is_volatile,
    change_is_volatile=change_is_volatile,
    default_is_volatile=default_is_volatile,
    default_is_stable=default_is_stable,
    check_definitions=check_definitions,
    check_views=check_views,
    check_view=check_view,
)


def view_resolver(bind: BindStatement) -> ViewResolver:
    """The functions that the dictionary calls. `bind` binds a statement of any kind."""
    queries = column_names, resolved_query, used_columns, adapted_query, followed_query
    routines = partial(called_routines, bind), result_type, is_built_in_function, is_member
    return ViewResolver(
        *queries,
        bind_expression,
        *routines,
        partial(qualified_statement, bind),
        named_routine,
        named_columns=partial(named_columns, bind),
        resolved_body=partial(resolved_body, bind),
        partition_key_types=partition_key_types,
        check_partition_key=check_partition_key,
    )
