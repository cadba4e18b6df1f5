"""Expressions that the first release cannot bind.

A binder that accepts more than the release calls `refuse_under_old_rules`. DDL that the release logged and rejected
then fails in every version, and new DDL with such an expression requires feature level 1.
"""

from exdbsql.schema.base.coercion_rules import old_rules
from exdbsql.schema.errors import Error
from exdbsql.schema.model.ddl_statements import DdlStatement
from exdbsql.schema.model.dictionary import Dictionary


def new_expression(statement: DdlStatement, before: Dictionary) -> str | None:
    """Name a statement whose expressions and views bind under the current rules only."""
    from exdbsql.engine.ddl.alterations import check_expressions

    def binds(*, old: bool) -> bool:
        try:
            with old_rules(old):
                check_expressions(before, before.with_ddl(statement))
        except Error:
            return False
        return True

    is_new = not binds(old=True) and binds(old=False)
    return "a definition with an expression that older nodes reject" if is_new else None
