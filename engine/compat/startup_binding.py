"""Binds the definitions of a start-up schema as release 0.3.0 did, which fixed less of their meaning."""

from itertools import pairwise

from exdbsql.engine.compat.level import STARTUP, AnyFunction
from exdbsql.engine.query.bound.creation import field_call_edits
from exdbsql.engine.query.bound.definition import BoundDefinition
from exdbsql.engine.query.bound.explicit import casts_select
from exdbsql.engine.query.bound.literals import date_edits, marked_names
from exdbsql.schema.changes.alter_changes import with_typed_constants
from exdbsql.schema.changes.composite_changes import require_no_constructors
from exdbsql.schema.changes.routine_changes import with_former_calls
from exdbsql.schema.changes.skipped_clauses import without_skipped_clauses
from exdbsql.schema.ddl.parser import read_ddl
from exdbsql.schema.ddl.resolution import is_contested
from exdbsql.schema.lexer.tokens import scan
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.refs import Changes, Ref
from exdbsql.schema.model.objects.routines import Routine
from exdbsql.schema.model.objects.table import View
from exdbsql.schema.model.objects.triggers import Trigger
from exdbsql.schema.model.text.references import Edits, string_elements
from exdbsql.schema.syntax import nodes as syntax
from exdbsql.schema.types.sql_types import SqlType


@STARTUP.replaces(read_ddl)
def _skipped_clauses(current: AnyFunction, reader: object) -> object:
    return without_skipped_clauses(current(reader))


@STARTUP.replaces(is_contested)
def _first_schema_wins(*_: object) -> bool:
    return False


@STARTUP.replaces(casts_select)
def _without_overload_ids(*_: object) -> bool:
    return True


@STARTUP.replaces(field_call_edits, require_no_constructors, vars(BoundDefinition)["joined_rows"].func)
def _finds_nothing(*_: object) -> object:
    return {}


@STARTUP.replaces(with_typed_constants)
def _same_constants(_: AnyFunction, made: Dictionary, before: Dictionary, table: str) -> Dictionary:
    return made


@STARTUP.replaces(with_former_calls)
def _same_calls(_: AnyFunction, dictionary: Dictionary, routine: Routine) -> Routine:
    return routine


@STARTUP.replaces(vars(BoundDefinition)["named_routines"].func)
def _named_routines(current: AnyFunction, bound: BoundDefinition) -> object:
    return current(bound) if bound.stored.place == "query" else {}


@STARTUP.replaces(BoundDefinition.resolved_objects)
def _resolved_objects(current: AnyFunction, bound: BoundDefinition) -> list[Ref]:
    """Only columns are dependencies, and in a body only those that it names."""
    names = {token.value for token in scan(bound.text)}
    found = [*(one for one in current(bound) if one.kind == "column"), *(ref for _, ref in bound.written)]
    return [one for one in found if bound.stored.place != "body" or one.member in names]


@STARTUP.replaces(BoundDefinition.meaning)
def _meaning(current: AnyFunction, bound: BoundDefinition, changes: Changes) -> object:
    """NATURAL stays as long as it joins the same columns."""
    return [(node, (one[0], False) if isinstance(node, syntax.Join) else one) for node, one in current(bound, changes)]


@STARTUP.replaces(marked_names)
def _marked_names(_: AnyFunction, bound: BoundDefinition) -> set[int]:
    """The release judged by the adjacent tokens, so ``regclass 't'`` got a second cast."""
    tokens = list(scan(bound.text))
    casts = (one for one, after in pairwise(tokens) if after.is_symbol("::") or after.is_word("as"))
    arguments = (one for call, one in zip(tokens, tokens[2:], strict=False) if call.is_word("nextval"))
    return {one.start for one in (*casts, *arguments)}


@STARTUP.replaces(date_edits)
def _date_edits(current: AnyFunction, bound: BoundDefinition) -> Edits:
    strings, types = {one.start: one for one in bound.all(syntax.String)}, bound.log.constants
    return {(at, end): new for (at, end), new in current(bound).items() if not _was_kept(bound, strings[at], types[at])}


def _was_kept(bound: BoundDefinition, node: syntax.String, kind: SqlType) -> bool:
    """Whether release 0.3.0 stored a date as written: in code, a row, a view's default, or a cast ARRAY of strings."""
    if isinstance(bound.stored.owner, View) and bound.stored.place == "default":
        return True
    arrays = (one.operand for one in bound.all(syntax.Cast) if isinstance(one.operand, syntax.Array))
    plain = (
        one for one in arrays if all(isinstance(e, syntax.String | syntax.Array | syntax.Null) for e in one.elements)
    )
    is_listed = any(node in string_elements(one) for one in plain)
    return is_listed or kind.is_composite or isinstance(bound.stored.owner, Routine | Trigger)
