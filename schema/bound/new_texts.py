"""The texts that a DDL statement stores or evaluates, each with the dictionary in which it is bound.

The statement has not run, and may be invalid. Such a dictionary therefore has only a draft of the object that it defines.
"""

from collections.abc import Callable, Iterable
from typing import Any, cast

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText, with_texts
from exdbsql.schema.model.objects.policies import Policy
from exdbsql.schema.model.objects.table import Check, IndexDef, Table, View
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import (
    AddColumn,
    AddConstraint,
    AlterAction,
    DropColumn,
    SetDefault,
    SetExpression,
    SetType,
)
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain, DomainCheck

Rewrite = Callable[[StoredText, Dictionary], str]


def with_new_texts(statement: ddl.DdlStatement, known: Dictionary, rewrite: Rewrite) -> ddl.DdlStatement:
    """The statement with each of these texts rewritten."""
    texts = _Texts(known, rewrite)
    match statement:
        case ddl.CreateTable(Table(name=name), if_not_exists=True) if name in known.relation_names():
            return statement
        case ddl.CreatePartition(table) if statement.parent in known.tables:
            draft = replace(table, columns=known.tables[statement.parent].columns)
            texts = texts.beside(draft)
            actions = tuple(texts.action(one, draft) for one in statement.actions)
            return replace(statement, table=texts.entry("tables", table), actions=actions)
        case ddl.CreateTable(table):
            texts = texts.beside(table)
            exclusions = tuple(texts.entry("indexes", one) for one in statement.exclusions)
            return replace(statement, table=texts.entry("tables", table), exclusions=exclusions)
        case ddl.AlterTable(name, actions) if name in known.tables:
            draft = _with_new_columns(known.tables[name], actions)
            # USING reads the old row. All else reads the new one.
            made = ((texts if isinstance(one, SetType) else texts.beside(draft)).action(one, draft) for one in actions)
            return replace(statement, actions=tuple(made))
        case ddl.AlterTable(name, actions) if name in known.views:
            return replace(statement, actions=tuple(texts.action(one, known.views[name]) for one in actions))
        case ddl.SetViewOptions(name) if name in known.views:
            view = known.views[name]
            defaults = tuple((column, texts.text(one, "default", view, column)) for column, one in statement.defaults)
            return replace(statement, defaults=defaults)
        case ddl.CreateView(view):
            return replace(statement, view=texts.entry("views", view))
        case ddl.CreateIndex(index):
            return replace(statement, index=texts.entry("indexes", index))
        case ddl.CreateDomain(Domain() as domain, sets_default):
            return replace(statement, type=texts.domain(domain, sets_default, domain.checks))
        case ddl.AlterDomain(old, new, sets_default):
            added = set(new.checks).difference(old.checks) if len(new.checks) > len(old.checks) else ()
            return replace(statement, new=texts.domain(new, sets_default, added))
        case ddl.CreateRoutine(routine):
            return replace(statement, routine=texts.entry("routines", (routine,))[0])
        case ddl.CreateTrigger(trigger):
            return replace(statement, trigger=texts.entry("triggers", (trigger,))[0])
        case ddl.AlterPublication():
            return replace(statement, tables=texts.entry("published_tables", statement.tables))
        case ddl.CreatePolicy(clauses=clauses) | ddl.AlterPolicy(clauses=clauses):
            policy = Policy(statement.name, statement.relation)
            using, check = (texts.text(one, "policy", policy) for one in (clauses.using, clauses.check))
            return replace(statement, clauses=clauses._replace(using=using, check=check))
    return statement


def _with_new_columns(table: Table, actions: tuple[AlterAction, ...]) -> Table:
    dropped = {one.name for one in actions if isinstance(one, DropColumn)}
    columns = {one.name: one for one in table.columns if one.name not in dropped}
    for action in actions:
        if isinstance(action, AddColumn) and not (action.if_not_exists and action.column.name in columns):
            columns[action.column.name] = action.column
        elif isinstance(action, SetType) and action.name in columns:
            columns[action.name] = replace(columns[action.name], type=action.type, domain=action.domain)
    return replace(table, columns=tuple(columns.values()))


class _Texts:
    """Rewrites the texts in the parts of a statement that are bound in one dictionary."""

    def __init__(self, known: Dictionary, rewrite: Rewrite) -> None:
        self._known, self._rewrite = known, rewrite

    def beside(self, draft: Table) -> _Texts:
        return _Texts(replace(self._known, tables=self._known.tables.set(draft.name, draft)), self._rewrite)

    def text(self, text: str | None, place: str, owner: Any, member: str = "") -> str | None:
        return text and self._rewrite(StoredText(text, place, owner, member), self._known)

    def entry(self, part: str, value: Any) -> Any:
        return with_texts(part, value, lambda one: self._rewrite(one, self._known))

    def domain(self, domain: Domain, sets_default: bool, added: Iterable[DomainCheck]) -> Any:
        written = {check.name for check in added} | ({""} if sets_default else set())  # A default has no name.
        return with_texts(
            "types", domain, lambda one: self._rewrite(one, self._known) if one.member in written else one.text
        )

    def action(self, action: AlterAction, table: Table | View) -> AlterAction:
        match action:
            case AddColumn(column, if_not_exists=True) if column not in table.columns:  # The draft has the older one.
                return action
            case AddColumn(column, constraints):
                default = self.text(column.default, "default", table, column.name)
                generated = self.text(column.generated, "generated", table, column.name)
                return replace(
                    action,
                    column=replace(column, default=default, generated=generated),
                    constraints=tuple(cast(AddConstraint, self.action(one, table)) for one in constraints),
                )
            case AddConstraint(Check() as check):
                expression = self._rewrite(StoredText(check.expression, "check", table, check.name), self._known)
                return replace(action, constraint=replace(check, expression=expression))
            case AddConstraint(IndexDef() as index):
                return replace(action, constraint=self.entry("indexes", index))
            case SetDefault(name, default):
                return replace(action, default=self.text(default, "default", table, name))
            case SetExpression(name, text):
                return SetExpression(name, self._rewrite(StoredText(text, "generated", table, name), self._known))
            case SetType(name):
                return replace(action, using=self.text(action.using, "generated", table, name))
        return action
