"""The privileges for expressions that run without a session: those of indexes, and of an added generated column.

Their calls cannot be checked as they happen. A statement therefore needs the privileges of all calls that can happen.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise

from exdbsql.engine.query.binder.definitions import ROW_REL, stored_expression
from exdbsql.engine.query.ir.volatility import called_routines
from exdbsql.schema.bound.binder import checked_definition
from exdbsql.schema.errors import Error
from exdbsql.schema.lexer.stored_names import bare_name
from exdbsql.schema.lexer.tokens import Token, scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.stored_texts import StoredText, texts_of
from exdbsql.schema.model.names.named_routines import named_objects
from exdbsql.schema.model.names.search_path import note_names
from exdbsql.schema.model.objects.access import Requirement, schema_key
from exdbsql.schema.model.objects.routines import POLYMORPHIC, Routine
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.partitioning.partition_tree import partitions_of
from exdbsql.schema.model.table_rules import index_expressions
from exdbsql.schema.model.text.expressions import referenced_columns
from exdbsql.schema.types.domain_types import Domain


def index_requirements(dictionary: Dictionary, table: Table, assigned: Collection[str] | None) -> Iterator[Requirement]:
    """The privileges for the index keys of new rows. `assigned` has the columns of an UPDATE."""
    for partition in partitions_of(dictionary, table) if dictionary.routines else ():
        yield from index_requirements(dictionary, partition, None)
    generated = [column.name for column in table.columns if column.generated is not None]
    for index in dictionary.indexes_of(table.name) if dictionary.routines else ():
        for text, _ in index_expressions(index):
            if assigned is None or not {*assigned, *generated}.isdisjoint(referenced_columns(text)):
                yield from expression_requirements(dictionary, table, text)


def built_in_requirements(dictionary: Dictionary, table: Table) -> Iterator[Requirement]:
    """The privileges on built-in functions for the checks, generated columns, indexes and conditions of triggers."""
    if not dictionary.guarded_built_ins:
        return
    entries = [("tables", table), ("triggers", dictionary.triggers.get(table.name, ()))]
    entries += [("indexes", one) for one in dictionary.indexes_of(table.name)]
    for text in (text for part, value in entries for text in texts_of(part, value) if text.place != "default"):
        yield from (Requirement(key, "EXECUTE", "") for key in dictionary.binder.bind(text, dictionary).built_ins)
    for partition in partitions_of(dictionary, table):
        yield from built_in_requirements(dictionary, partition)


def expression_requirements(dictionary: Dictionary, table: Table, text: str) -> Iterator[Requirement]:
    """The privileges for an expression over a row. The role "" is the one on whose behalf it runs."""
    called = list(called_routines(stored_expression(text, dictionary, table, ROW_REL, "a definition")[2]))
    yield from (Requirement(routine.key, "EXECUTE", "") for routine in called)
    dictionary = _without_uncalled(dictionary, called)
    todo = [("", [one for one in called if not one.is_security_definer])]
    definers = {one.key: one for one in (*called, *_reached(dictionary, called)) if one.is_security_definer}
    todo += [(dictionary.access.acl(key).owner, [one]) for key, one in definers.items()]
    closed = _without_bodies(dictionary, definers.values())
    for role, roots in todo:
        direct = _reached(closed, roots)
        bodies = (one.body for one in (*roots, *direct) if one.body_form == "string")
        words = {bare_name(token.value) for body in bodies for token in scan(body)}
        for routine in _reached(dictionary, roots):
            note_names(routine.name)
            is_named = bare_name(routine.name) in words or "execute" in words  # Dynamic SQL can name any of them.
            if is_named:
                yield Requirement(schema_key(routine.name), "USAGE", role)
            if is_named or any(one.key == routine.key for one in direct):
                yield Requirement(routine.key, "EXECUTE", role)


def _without_uncalled(dictionary: Dictionary, roots: list[Routine]) -> Dictionary:
    """The dictionary without the overloads that no call from the roots can choose."""
    named, types = named_objects(dictionary, roots)
    has_checks = any(isinstance(one, Domain) and one.checks for one in types.values())
    if has_checks or all(len(overloads) == 1 for overloads in named.values()):
        return dictionary
    note_names(*named)
    candidates = [one for overloads in named.values() for one in overloads]
    todo, keys = list(roots), {one.key for one in roots}
    for routine in todo:
        for one in (*_callees(dictionary, routine, candidates), *_reached(dictionary, [replace(routine, body="")])):
            if one.key not in keys:
                keys.add(one.key)
                todo.append(one)
    kept = {name: tuple(one for one in overloads if one.key in keys) for name, overloads in named.items()}
    return replace(dictionary, routines=dictionary.routines.updated(kept))


def _callees(dictionary: Dictionary, routine: Routine, candidates: list[Routine]) -> Iterable[Routine]:
    """The candidates that a body may call. If its types are known only when it runs, the argument counts decide."""
    if routine.language == "sql" and not any(one in POLYMORPHIC for one in routine.types):
        with suppress(Error):
            return checked_definition(StoredText(routine.body, "body", routine, ""), dictionary).routines.values()
    tokens = list(scan(routine.body))
    if any(token.is_word("execute") for token in tokens):
        return candidates
    return [
        one
        for name, count in set(_argument_counts(tokens))
        for one in candidates
        if bare_name(one.name) == bare_name(name) and (one.kind != "function" or one.takes(count))
    ]


def _argument_counts(tokens: list[Token]) -> Iterator[tuple[str, int]]:
    """The token before each pair of parentheses, with the number of items between them."""
    names, counts = [], []
    for before, token in pairwise(tokens):
        if token.is_symbol("(", "["):
            names.append(before.value)
            counts.append(1)
        elif counts and token.is_symbol(","):
            counts[-1] += 1
        elif counts and token.is_symbol(")", "]"):
            yield names.pop(), counts.pop() - before.is_symbol("(")


def _reached(dictionary: Dictionary, roots: Iterable[Routine]) -> list[Routine]:
    return [one for overloads in named_objects(dictionary, roots)[0].values() for one in overloads]


def _without_bodies(dictionary: Dictionary, routines: Iterable[Routine]) -> Dictionary:
    """The dictionary in which a search for calls ends at these routines."""
    known = dictionary.routines
    for routine in routines:
        overloads = (replace(one, body="") if one.key == routine.key else one for one in known[routine.name])
        known = known.set(routine.name, tuple(overloads))
    return replace(dictionary, routines=known)
