"""The functions that storage calls. `prepare` registers them."""

from functools import partial
from typing import Final

from exdbsql.engine.mvcc.tables.definition_compiler import DefinitionCompiler, register_compiler
from exdbsql.engine.query.definitions.expression_checks import (
    change_is_volatile,
    check_definitions,
    check_is_immutable,
    check_is_volatile,
    default_is_stable,
    default_is_volatile,
)
from exdbsql.engine.query.definitions.index_functions import index_function, part_types
from exdbsql.engine.query.definitions.row_functions import (
    accepted_function,
    change_function,
    condition_function,
    default_function,
    row_functions,
)
from exdbsql.engine.query.definitions.view_checks import check_view, check_views
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.filters.predicates import row_filter
from exdbsql.engine.query.role_filters import role_filter

COMPILER: Final = DefinitionCompiler(
    row_functions=row_functions,
    accepted_function=accepted_function,
    condition_function=condition_function,
    default_function=default_function,
    change_function=change_function,
    index_function=index_function,
    key_function=partial(index_function, dictionary=Dictionary()),  # A key names no other object.
    row_filter=row_filter,
    role_filter=role_filter,
    part_types=part_types,
    check_is_volatile=check_is_volatile,
    check_is_immutable=check_is_immutable,
    change_is_volatile=change_is_volatile,
    default_is_volatile=default_is_volatile,
    default_is_stable=default_is_stable,
    check_definitions=check_definitions,
    check_views=check_views,
    check_view=check_view,
)
register_compiler(COMPILER)
