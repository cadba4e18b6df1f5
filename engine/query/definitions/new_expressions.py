"""Finds the DDL that an earlier release cannot bind or apply.

A binder that accepts more than level 0 calls `refuse_under_old_rules`. DDL that the release logged and rejected
then fails in every version, and new DDL with such an expression requires feature level 1.
:mod:`exdbsql.schema.ddl.features` describes the calls for level 2.
"""

from exdbsql.schema.base.coercion_rules import LevelUse, level_use, old_rules
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.errors import Error
from exdbsql.schema.model.ddl_statements import DdlStatement
from exdbsql.schema.model.dictionary import Dictionary


def level_2_use(text: str, before: Dictionary) -> LevelUse:
    """Parse, apply and bind a statement as feature level 1 would, and return what it needs of level 2."""
    from exdbsql.engine.ddl.alterations import check_expressions, check_using, single_steps

    def apply() -> None:
        current = before
        for step, made in single_steps(before, parse_ddl(text, before.types)[0]):
            check_expressions(current, made)
            check_using(step, current, made)
            current = made

    return level_use(apply)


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
