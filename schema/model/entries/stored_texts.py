"""A uniform view of the SQL text in the entries of a dictionary, and of the names in that text.

A new kind of definition needs a place here and in schema/bound/new_texts.py, a scope in engine/query/bound/binding.py,
and a holder in schema/bound/refs.py.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from exdbsql.schema.model.objects.policies import Policy
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import Column, Table
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.domain_types import Domain

CODE_PARTS: Final = ("routines", "triggers", "policies")
TEXT_PARTS: Final = ("tables", "views", "indexes", "types", "published_tables", *CODE_PARTS)


class StoredText(NamedTuple):
    """An expression, a query or a body in standard form.

    Attributes:
        place: default, generated, check, key, query, index, domain default, domain check, argument, body, condition,
            policy or filter.
        owner: the table, view, index, domain, routine, trigger, policy or member of a publication.
        member: the name of the column or constraint, or the position of the argument.
    """

    text: str
    place: str
    owner: Any
    member: str = ""


Rewrite = Callable[[StoredText], str]


def texts_of(part: str, value: Any) -> list[StoredText]:
    """The texts of an entry."""
    found: list[StoredText] = []

    def collect(one: StoredText) -> str:
        found.append(one)
        return one.text

    with_texts(part, value, collect)
    return found


def with_texts(part: str, value: Any, rewrite: Rewrite) -> Any:
    """The value of an entry with each of its texts rewritten. The string body of a routine is no such text."""

    def new(text: str | None, place: str, member: str = "", owner: Any = value) -> Any:
        return text and rewrite(StoredText(text, place, owner, member))

    match part:
        case "tables":
            return _table(value, new)
        case "views":
            defaults = tuple((column, new(text, "default", column)) for column, text in value.defaults)
            return replace(value, query=new(value.query, "query"), defaults=defaults)
        case "indexes":
            columns = tuple(replace(one, expression=new(one.expression, "index")) for one in value.columns)
            return replace(value, columns=columns, where=new(value.where, "index"))
        case "types" if isinstance(value, Domain):
            checks = tuple(c._replace(expression=new(c.expression, "domain check", c.name)) for c in value.checks)
            return replace(value, default=new(value.default, "domain default"), checks=checks)
        case "routines":
            return tuple(_routines(value, new))
        case "policies":
            return replace(value, policies=tuple(_policy(one, new) for one in value.policies))
        case "published_tables":
            return tuple(one._replace(where=new(one.where, "filter", owner=one)) for one in value)
        case "triggers":
            return tuple(_trigger(one, new) for one in value)
    return value


def _table(table: Table, new: Callable[..., Any]) -> Table:
    def column(one: Column) -> Column:
        if one.default is None and one.generated is None:
            return one
        default, generated = new(one.default, "default", one.name), new(one.generated, "generated", one.name)
        return replace(one, default=default, generated=generated)

    checks = tuple(replace(one, expression=new(one.expression, "check", one.name)) for one in table.checks)
    key = table.partition_key and table.partition_key.rewritten(lambda text: new(text, "key"))
    return replace(
        table,
        columns=tuple(map(column, table.columns)),
        checks=checks,
        partition_key=key,
        query=new(table.query, "query"),
    )


def _routines(overloads: tuple[Routine, ...], new: Callable[..., Any]) -> Iterator[Routine]:
    for routine in overloads:
        arguments = tuple(
            replace(one, default=new(one.default, "argument", str(at), routine))
            for at, one in enumerate(routine.arguments)
        )
        body = routine.body if routine.body_form == "string" else new(routine.body, "body", owner=routine)
        yield replace(routine, arguments=arguments, body=body)


def _trigger(trigger: Trigger, new: Callable[..., Any]) -> Trigger:
    return replace(trigger, condition=new(trigger.condition, "condition", owner=trigger))


def _policy(policy: Policy, new: Callable[..., Any]) -> Policy:
    using, check = (new(text, "policy", owner=policy) for text in (policy.using, policy.check))
    return replace(policy, using=using, check=check)
