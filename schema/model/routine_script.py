"""Places routines and triggers in the script of a dictionary.

A routine comes as early as its types allow, and before the objects that call it. A body in standard form that names
other objects could close a cycle. Such a routine is first created with an empty body, and replaced at the end.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.dependencies import routine_constant_term, structural_terms, textual_terms
from exdbsql.schema.model.entries.lookups import Term
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.partitioning.partition_members import row_triggers
from exdbsql.schema.model.printing.policy_printer import row_security_sql
from exdbsql.schema.model.printing.routine_printer import (
    create_routine_sql,
    routine_comment_sql,
    trigger_sql,
    unenforced_references_sql,
)
from exdbsql.schema.model.text.references import references_in
from exdbsql.schema.types.range_types import RangeType


class Item(NamedTuple):
    """The statements that create an entry. With an empty `part`, they only need all earlier items.

    An item of a routine creates only the `overloads`.
    """

    sql: str
    part: str = ""
    name: str = ""
    overloads: tuple[Routine, ...] = ()


def with_routines_sql(dictionary: Dictionary, items: list[Item]) -> list[Item]:
    """The statements of the items and of the routines, in an order in which a session accepts them."""
    if not dictionary.routines:
        return items
    routines = sorted(
        (one for group in dictionary.routines.values() for one in group if not one.is_constructor),
        key=lambda one: one.key.name,
    )
    early = [_without_cycle(dictionary, one) for one in routines]
    everything = [Item(f"{create_routine_sql(one)};", "routines", one.name, (one,)) for one in early] + items
    places: dict[tuple[bool, str], list[int]] = {}
    for at, item in enumerate(everything):
        places.setdefault((item.part == "routines", item.name), []).append(at)
        if item.part == "types" and isinstance(made := dictionary.types[item.name], RangeType):
            for member in (
                (False, made.partner_name),
                (True, sibling_name(made.name, made.partner_name)),
                (True, made.name),
            ):
                places.setdefault(member, []).append(at)

    def needed(terms: list[Term]) -> set[int]:
        return {at for term in terms if len(term) > 1 for at in places.get((term[0] == "routine", term[1]), ())}

    needs = [needed(_terms(one)) - {at} for at, one in enumerate(early)]
    for at, item in enumerate(items, len(early)):
        indexes = [("indexes", one.name) for one in dictionary.indexes_of(item.name)]
        terms = [term for entry in ((item.part, item.name), *indexes) for term in dictionary.terms_of(*entry)]
        needs.append({one for one in needed(terms) if one < at} if item.part else set(range(len(early), at)))
    script = [everything[at] for at in in_order(needs, len(early))]
    pairs = zip(routines, early, strict=True)
    script += [Item(f"{create_routine_sql(one, or_replace=True)};") for one, first in pairs if one is not first]
    return script + [Item(f"{sql};") for one in routines for sql in routine_comment_sql(one)]


def _terms(routine: Routine) -> list[Term]:
    found = (term for of in (structural_terms, textual_terms) for term in of("routines", routine.name, (routine,)))
    return [term for term in found if term[0] != "schema"]


def _without_cycle(dictionary: Dictionary, routine: Routine) -> Routine:
    if routine.body_form == "string":
        return routine
    terms = textual_terms("routines", routine.name, (replace(routine, arguments=()),))
    # Releases had no terms for these constants, and the digest must not change.
    ignored = {routine_constant_term(one.parts[-1]) for one in references_in(routine.body) if one.kind == "routine"}
    is_dependent = any(word != "routine" or name in dictionary.routines for word, name in set(terms) - ignored)
    return replace(routine, body="", body_form="string") if is_dependent else routine


def in_order(needs: list[set[int]], routines: int) -> Iterator[int]:
    """Each position after those that it needs. A call needs all overloads, so one that is no routine breaks a cycle."""
    waiting = dict(enumerate(needs))
    while waiting:
        before = len(waiting)
        for at, needed in list(waiting.items()):
            if not any(one in waiting for one in needed):
                del waiting[at]
                yield at
        if len(waiting) == before:
            del waiting[first := next((at for at in waiting if at >= routines), min(waiting))]
            yield first


def triggers_sql(dictionary: Dictionary) -> list[str]:
    """The statements for all triggers and policies, and for the tables whose foreign keys are disabled."""
    found = [sql for _, table in sorted(dictionary.tables.items()) for sql in unenforced_references_sql(table)]
    of_copies: list[str] = []
    for name, group in sorted(dictionary.triggers.items()):
        table = dictionary.tables.get(name)
        copied = row_triggers(dictionary, table.partition_of.parent) if table and table.partition_of else {}
        for trigger in group:
            create, *changes = trigger_sql(trigger, only=table is not None and table.partition_key is not None)
            if trigger.name in copied:
                of_copies += changes
            else:
                found += [create, *changes]
    found += of_copies
    found += [sql for entry in sorted(dictionary.policies.items()) for sql in row_security_sql(*entry)]
    return [f"{sql};" for sql in found]
