"""Keeps the meaning of policies while the columns and names of the relations that they read change.

An expression is adapted like a view, as the condition of a query over its table. A new column therefore never captures a
name in a subquery. Policies follow all other changes like triggers (:mod:`exdbsql.schema.changes.routine_followers`).
"""

from collections.abc import Iterator

from exdbsql.schema.changes.policy_entries import with_policy
from exdbsql.schema.changes.routine_drops import require_unused, without_uses
from exdbsql.schema.changes.routine_uses import Use, entries_with
from exdbsql.schema.changes.view_dependencies import RelationChange, resolver
from exdbsql.schema.errors import Error, NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model import ddl_actions as actions
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.changed_objects import changed_tables
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.policies import Policy, policy_query
from exdbsql.schema.model.queries import parse_stored_query, read_relations
from exdbsql.schema.model.references import replaced
from exdbsql.schema.model.table import Table
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import walk


def with_adapted_policies(
    before: Dictionary, after: Dictionary, statement: ddl.DdlStatement, *, cascade: bool
) -> Dictionary:
    """`after`, whose policies mean what they did in `before`. Raises 2BP01 or 0A000 if one prevents the statement."""
    pairs = [(old, new) for old, new in changed_tables(before, after) if old is not None]
    made = replace(after, policies=after.policies.without(old.name for old, new in pairs if new is None))
    steps = statement.actions if isinstance(statement, ddl.AlterTable) else ()
    renamed = {step.name: step.new_name for step in steps if isinstance(step, actions.RenameColumn)}
    changes = list(_view_changes(before, statement))
    for old, new in pairs:
        if new is not None:
            made = made if renamed else _after_lost_columns(before, made, old, new, statement, cascade=cascade)
            if (old.name, old.column_names) != (new.name, new.column_names):
                changes.append(RelationChange(old.name, new.name, renamed))
    for change in changes:
        for one in _readers(made, change.name):
            using, check = (text and _adapted(one, text, before, made, change) for text in (one.using, one.check))
            made = with_policy(made, one, replace(one, using=using, check=check))
    return made


def _view_changes(before: Dictionary, statement: ddl.DdlStatement) -> Iterator[RelationChange]:
    match statement:
        case ddl.AlterView(name, new_name, column=column) if name in before.views:
            yield RelationChange(name, new_name, dict([column] if column else []))
        case ddl.CreateView(view) if view.name in before.views:
            yield RelationChange(view.name, view.name)


def _readers(dictionary: Dictionary, relation: str) -> list[Policy]:
    """The policies of the tables that have one which reads a relation."""
    entries = entries_with(dictionary, ("columns", relation))
    return [one for part, _, security in entries if part == "policies" for one in security.policies]


def used_columns(dictionary: Dictionary, policy: Policy, relation: str) -> set[str]:
    """The columns of a relation that a policy names."""
    queries = (policy_query(policy.relation, text) for text in (policy.using, policy.check) if text)
    return {name for query in queries for name in resolver().used_columns(query, dictionary, relation)}


def _after_lost_columns(
    before: Dictionary, made: Dictionary, old: Table, new: Table, statement: ddl.DdlStatement, *, cascade: bool
) -> Dictionary:
    steps = statement.actions if isinstance(statement, ddl.AlterTable) and statement.name == old.name else ()
    retyped = {step.name for step in steps if isinstance(step, actions.SetType) and not step.only_trims}
    dropped = {step.name for step in steps if isinstance(step, actions.DropColumn)}
    dropped |= set(old.column_names).difference(new.column_names)
    for column in sorted(retyped | dropped):
        uses = [Use(one) for one in _readers(made, old.name) if column in used_columns(before, one, old.name)]
        if uses and column in retyped:
            detail = f'{uses[0].owner} depends on column "{column}"'
            raise NotSupportedError("cannot alter type of a column used in a policy definition", detail=detail)
        if not cascade:
            require_unused(before, {f"column {column} of table {old.name}": uses})
        made = without_uses(made, uses)
    return made


def _adapted(policy: Policy, text: str, before: Dictionary, after: Dictionary, change: RelationChange) -> str:
    query = policy_query(policy.relation, text)
    read = read_relations(query)
    goes_with_another = any(
        name in before.relation_names() and name not in after.relation_names() for name in read - {change.name}
    )
    if change.name not in read or goes_with_another:
        return text
    try:
        return _condition_of(resolver().adapted_query(query, before, after, change))
    except Error as error:
        message = f"cannot alter {change.name} while {policy} reads it"
        raise NotSupportedError(message, detail=error.message, hint="Drop the policy first.") from error


def _condition_of(query: str) -> str:
    """The inverse of `policy_query`. Outside subqueries, columns need no qualifier."""
    tree = parse_stored_query(query)
    assert isinstance(tree, nodes.Select) and tree.where is not None
    if tree.from_[0].alias is not None:
        raise NotSupportedError("a name in its expression would mean something else")
    outside = walk(tree.where, lambda node: not isinstance(node, nodes.Query))
    columns = (node for node in outside if isinstance(node, nodes.ColumnRef))
    query = replaced(query, {(one.start, one.end): quote_name(one.parts[-1]) for one in columns})
    return query[next(token.end for token in scan(query) if token.is_word("where")) :].strip()
