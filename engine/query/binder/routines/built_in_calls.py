"""Records the privileges that the call of a built-in function needs (:mod:`exdbsql.schema.model.objects.built_ins`)."""

from contextlib import suppress
from typing import Final

from exdbsql.engine.query.binder.clause import ExpressionBinder
from exdbsql.engine.query.binder.routines.routine_lookup import named_type, values_of
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.semantics import overloads
from exdbsql.engine.query.semantics.overloads import Candidate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.syntax import nodes as syntax

_SLEEPS: Final = ("pg_sleep_for", "pg_sleep_until")
"""In PostgreSQL these call ``pg_sleep`` with the privileges of their caller."""


def require_execute(binder: ExpressionBinder, node: syntax.Call) -> None:
    """Require EXECUTE on the overload that a call means. If that is not clear, require it on all that are in doubt."""
    context = binder.context
    if node.name in _SLEEPS:
        for folder, _, one in REGISTRY.named("pg_sleep"):
            context.require_built_in(one.of(folder))
    if node.name not in context.dictionary.guarded_built_ins:
        return
    installed, count = context.names.extensions, len(node.args)
    named = [(f, one) for f, _, one in REGISTRY.named(node.name) if not (f and f.version) or f.name in installed]
    found = [(f, one) for f, one in named if count == len(one.args) or (one.variadic and count > len(one.args))]
    if len(found) > 1:
        declared = (one.args + one.args[-1:] * (count - len(one.args)) for _, one in found)
        candidates = [Candidate(None, 0, tuple(map(named_type, args))) for args in declared]
        with suppress(ProgrammingError):  # Some forms take arguments that are no expressions.
            best = overloads.best(context.dictionary, candidates, [binder.bind(one).type for one in values_of(node)])
            found = [one for one, candidate in zip(found, candidates, strict=True) if candidate in best] or found
    for folder, one in found or named:
        context.require_built_in(one.of(folder))
