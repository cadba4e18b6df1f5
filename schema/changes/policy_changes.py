"""Applies the statements of row-level security. Only the owner of the table may run them."""

from exdbsql.schema import sqlstate
from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.changes.entries import find_policy, security_of, with_policy, with_security
from exdbsql.schema.errors import NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.stored_names import bare_name, is_temporary_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import textual_terms
from exdbsql.schema.model.entries.stored_texts import StoredText
from exdbsql.schema.model.objects.access import PUBLIC, schema_key
from exdbsql.schema.model.objects.object_errors import wrong_kind
from exdbsql.schema.model.objects.policies import Policy, RoleKeyword, RowSecurity, policy_query
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import SetRowSecurity
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.structures.copies import replace


def set_row_security(dictionary: Dictionary, table: Table, action: SetRowSecurity) -> Dictionary:
    """The dictionary after ENABLE, DISABLE, FORCE or NO FORCE ROW LEVEL SECURITY."""
    old = security_of(dictionary, table.name)
    is_enabled = old.is_enabled if action.is_enabled is None else action.is_enabled
    is_forced = old.is_forced if action.is_forced is None else action.is_forced
    return with_security(dictionary, table.name, RowSecurity(is_enabled, is_forced, old.policies))


def _require_table(dictionary: Dictionary, name: str) -> None:
    is_other = name not in dictionary.tables and name in dictionary.relation_names()
    if is_other or dictionary.table(name).query is not None:
        raise wrong_kind(bare_name(name), "a table")


def _existing(dictionary: Dictionary, statement: ddl.PolicyStatement) -> Policy:
    _require_table(dictionary, statement.relation)
    if (found := find_policy(dictionary, statement.relation, statement.name)) is None:
        message = f'policy "{statement.name}" for table "{bare_name(statement.relation)}" does not exist'
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_OBJECT)
    return found


def _require_new(dictionary: Dictionary, table: str, name: str) -> None:
    if find_policy(dictionary, table, name) is not None:
        message = f'policy "{name}" for table "{bare_name(table)}" already exists'
        raise ProgrammingError(message, sqlstate=sqlstate.DUPLICATE_OBJECT)


def create(dictionary: Dictionary, statement: ddl.CreatePolicy) -> Dictionary:
    """The dictionary after CREATE POLICY."""
    _require_table(dictionary, statement.relation)
    policy = Policy(statement.name, statement.relation, statement.command, statement.is_permissive)
    policy = _with_clauses(dictionary, policy, statement)
    _require_new(dictionary, policy.relation, policy.name)
    return with_policy(dictionary, policy, policy)


def alter(dictionary: Dictionary, statement: ddl.AlterPolicy) -> Dictionary:
    """The dictionary after ALTER POLICY."""
    old = _existing(dictionary, statement)
    if statement.new_name is None:
        return with_policy(dictionary, old, _with_clauses(dictionary, old, statement))
    _require_new(dictionary, old.relation, statement.new_name)
    return with_policy(dictionary, old, replace(old, name=statement.new_name))


def _with_clauses(dictionary: Dictionary, old: Policy, statement: ddl.CreatePolicy | ddl.AlterPolicy) -> Policy:
    _, using, check = statement.clauses
    if check and old.command in ("SELECT", "DELETE"):
        raise ProgrammingError("WITH CHECK cannot be applied to SELECT or DELETE", sqlstate=sqlstate.SYNTAX_ERROR)
    if using and old.command == "INSERT":
        raise ProgrammingError("only WITH CHECK expression allowed for INSERT", sqlstate=sqlstate.SYNTAX_ERROR)
    new = replace(
        old, roles=_roles(dictionary, statement) or old.roles, using=using or old.using, check=check or old.check
    )
    for text in filter(None, (using, check)):
        for name in sorted(read_relations(policy_query(old.relation, text))):
            dictionary.access.require(statement.role, schema_key(name), "USAGE")
            is_permanent = not is_temporary_name(name) and (name in dictionary.tables or name in dictionary.views)
            if is_permanent and is_temporary_name(old.relation):  # The policy would not follow its DDL.
                raise NotSupportedError("a permanent relation in the policy of a temporary table is not supported")
        checked_definition(StoredText(text, "policy", new), dictionary)
    terms = textual_terms("policies", new.relation, RowSecurity(policies=(new,)))
    if not is_temporary_name(new.relation) and any(is_temporary_name(term[1]) for term in terms):
        raise NotSupportedError("a temporary object in the policy of a permanent table is not supported")
    return new


def _roles(dictionary: Dictionary, statement: ddl.CreatePolicy | ddl.AlterPolicy) -> tuple[str, ...]:
    """A list of definitions runs without a session and has no roles, so there they need not exist."""
    session_user = statement.session_user
    keywords = {RoleKeyword.CURRENT_USER: statement.role, RoleKeyword.SESSION_USER: session_user or statement.role}
    names = [keywords[one] if isinstance(one, RoleKeyword) else one for one in statement.clauses.roles]
    if PUBLIC in names:
        return (PUBLIC,)
    return tuple(dictionary.access.role(name).name if session_user else name for name in names)


def drop(dictionary: Dictionary, statement: ddl.DropPolicy) -> Dictionary:
    """The dictionary after DROP POLICY."""
    if statement.if_exists and find_policy(dictionary, statement.relation, statement.name) is None:
        return dictionary
    return with_policy(dictionary, _existing(dictionary, statement), None)


def comment(dictionary: Dictionary, statement: ddl.CommentOnPolicy) -> Dictionary:
    """The dictionary after COMMENT ON POLICY."""
    old = _existing(dictionary, statement)
    return with_policy(dictionary, old, replace(old, comment=statement.text))
