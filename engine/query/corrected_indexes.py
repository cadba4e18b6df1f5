"""Whether an index depends on the version of the coercion rules (:mod:`exdbsql.engine.coercion_rules`)."""

from exdbsql.engine.coercion_rules import old_rules
from exdbsql.engine.query.expressions import Call
from exdbsql.engine.query.index_functions import bound_condition, bound_expression
from exdbsql.engine.query.plan import walk
from exdbsql.schema.dictionary import Dictionary
from exdbsql.schema.errors import Error
from exdbsql.schema.table import IndexDef, Table


def is_corrected(table: Table, definition: IndexDef, dictionary: Dictionary) -> bool:
    """Whether the two versions bind the index's expressions to different operations."""

    def operations(*, old: bool) -> list[str]:
        with old_rules(old):
            exprs = [bound_expression(table, c.expression, dictionary, 1) for c in definition.columns if c.expression]
            if definition.where is not None:
                exprs.append(bound_condition(table, definition.where, dictionary, 1))
        return [part.template for part in walk(tuple(exprs)) if isinstance(part, Call) and part.template != "{0}"]

    try:
        return operations(old=True) != operations(old=False)
    except Error:  # the index could not exist under the old rules
        return False
