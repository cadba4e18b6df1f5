"""Prepares the expressions of a short change, which runs without cancellation and may have no transaction."""

from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final
from uuid import uuid4

from exdbsql.engine.mvcc.catalog import Catalog
from exdbsql.engine.query.codegen.fast_path_eligibility import is_harmless
from exdbsql.engine.query.codegen.function import compile_function
from exdbsql.engine.query.codegen.module import Module
from exdbsql.engine.query.codegen.rows import RowsCompiler
from exdbsql.engine.query.ir.expressions import Call, Clock, Column, Const, Expr
from exdbsql.engine.query.ir.plan import walk
from exdbsql.engine.txn.sequences import NONE_READY
from exdbsql.engine.txn.session_sequences import plain_name
from exdbsql.schema.errors import Error
from exdbsql.schema.model.access import SUPERUSER, ObjectKey
from exdbsql.schema.model.table import Sequence

_EPOCHS: Final = (("local_epoch", datetime.fromisoformat("2000-01-01")), ("epoch", datetime(2000, 1, 1, tzinfo=UTC)))
_LOCAL_TIME: Final = "(local_epoch + ({0} - epoch))"

SMALL: Final = 2**30 - 1
"""Python compares integers up to this size faster than larger ones."""


class BriefExpressions:
    """Rewrites the values of a new row.

    Attributes:
        drawn: for each call of nextval, its variable, its sequence, and whether it needs a privilege.
    """

    def __init__(self, module: Module, *, in_utc: bool) -> None:
        self._in_utc = in_utc
        self._module = module
        self.drawn: list[tuple[str, Sequence, bool]] = []

    def rewritten(self, values: tuple[Expr, ...], *, may_draw: bool = False) -> tuple[Expr, ...]:
        """Equivalent values. With `may_draw`, a column's nextval becomes a variable that the caller must assign."""
        return tuple(self._call(value, may_draw) if isinstance(value, Call) else value for value in values)

    def drawing(self, database: str, *, in_cluster: bool) -> list[str]:
        """Lines that assign the variables in `drawn`, and note their values in ``session``."""
        module, lines = self._module, []
        previous = None
        for variable, sequence, needs_privilege in self.drawn:
            is_repeated, previous = previous == (sequence, needs_privilege), (sequence, needs_privilege)
            if needs_privilege and not is_repeated:
                require = module.bind("require", partial(_require_usage, module.database, sequence.name))
                is_restricted = f"session.current_user != {module.constant(SUPERUSER)}"
                lines += [f"if {is_restricted}:", f"    {require}(session.current_user)"]
            if in_cluster:
                source = f"{database}.sequences, {database}.sequences_through"
                lines.append(f"{variable} = session.draw({module.bind('sequence', sequence)}, {source})")
                continue
            definition, none = module.bind("definition", id(sequence)), module.bind("none", NONE_READY)
            lines += [
                f"{variable} = next({database}.sequences.ready.get({definition}, {none}), None)",
                f"if {variable} is None:",
                f"    {variable} = {database}.sequences.next({module.bind('sequence', sequence)})",
                f"session.by_id[{sequence.id}] = {variable}",  # as in `SessionValues.draw`
            ]
            if not is_repeated:
                lines += [f"session.last = {sequence.id}", "session.last_copy = None"]
        return lines

    def _call(self, call: Call, may_draw: bool) -> Expr:
        if call.template == "random_uuid(txn)":
            return replace(call, name="cast", template="uuid4()", names=(("uuid4", uuid4),))
        call = replace(call, args=self.rewritten(call.args, may_draw=may_draw and len(call.args) == 1))
        match call.args:
            case (Clock(),) if self._in_utc and call.template == "without_zone({0})":
                return replace(call, template=_LOCAL_TIME, names=_EPOCHS)
            case (Const(value=str(text)),) if may_draw and call.template.startswith("txn.sequences.next("):
                name = plain_name(text)
                sequence = self._module.database.dictionary.sequences.get(name)
                if sequence is not None:
                    variable = self._module.name("drawn")
                    self.drawn.append((variable, sequence, "identity" not in call.template))
                    return replace(call, name="cast", template=variable, args=(), volatility="immutable")
            case (Const(type=source),) if call.name == "cast" and source and call.type:
                if (source.is_numeric and call.type.is_numeric) or (source.is_text and call.type.is_text):
                    return self._folded(call)
            case (Column(),) if call.template == "numeric_to_float({0})":
                name = self._module.temporary()
                return replace(
                    call, template=f"({name} if -1e308 < ({name} := float({{0}})) < 1e308 else {call.template})"
                )
            case (Call(template="float_to_numeric({0})", args=args),) if call.template.startswith("coerce_numeric"):
                return replace(call, args=args)  # it converts a float in the same way
        return self._with_quick_check(call) if call.checked else call

    def _with_quick_check(self, call: Call) -> Call:
        """Check the range of an integer result only if it is not small."""
        limits = call.known_type.integer_range
        if limits is None or limits[0] > -SMALL:
            return call
        if call.template == "{0}" and isinstance(operand := call.args[0], Call):
            for variable, sequence, _ in self.drawn:
                if operand.template == variable and limits[0] <= sequence.minimum and sequence.maximum <= limits[1]:
                    return replace(call, checked=False)
        name = self._module.temporary()
        fits = f"({name} := {call.template}) < {SMALL} and {name} > -{SMALL} or {limits[0]} <= {name} <= {limits[1]}"
        error = f"out_of_range({self._module.constant(call.known_type.name)})"
        return replace(call, template=f"({name} if {fits} else {error})", checked=False)

    def _folded(self, call: Call) -> Expr:
        module = Module(self._module.database)
        source = RowsCompiler(module).streams.expressions(module.root).value(call)
        try:
            return Const(call.type, call.nullable, compile_function(module, (), source)())
        except Error:  # the statement raises it if it needs the value
            return call


def _require_usage(catalog: Catalog, sequence: str, role: str) -> None:
    catalog.dictionary.access.require_cached(role, ObjectKey("sequence", sequence), "USAGE", "UPDATE")


def reads_context(parts: Any) -> bool:
    """Whether rewritten expressions may depend on the DateStyle or the time zone."""
    return any(
        isinstance(part, Call)
        and part.args
        and part.template not in ("{0}", _LOCAL_TIME)
        and not all(one.type and (one.type.is_text or one.type.is_integer) for one in (part, *part.args))
        and not is_harmless(replace(part, args=()))
        for part in walk(parts)
    )
