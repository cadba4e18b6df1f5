"""Applies DDL for types, sequences, views and comments to a dictionary.

`_with_range_members` creates what belongs to a range type: its multirange type and the constructors of both. As in
PostgreSQL, the constructors are functions of their own. They keep their names when a type is renamed.
"""

from collections.abc import Iterator

from exdbsql.schema import sqlstate
from exdbsql.schema.catalogs.read_only import refuse_system_relation
from exdbsql.schema.changes.drops import without_objects
from exdbsql.schema.changes.entries import current, with_entry
from exdbsql.schema.changes.extension_uses import duplicate_function
from exdbsql.schema.changes.ownership import require_schema
from exdbsql.schema.changes.relation_changes import has_relation
from exdbsql.schema.changes.renames import rename_relation
from exdbsql.schema.changes.routine_rules import support_result
from exdbsql.schema.changes.table_changes import added_sequence
from exdbsql.schema.changes.type_rules import (
    check_composite,
    require_domain,
    require_new_type,
    require_no_such_type,
    type_names,
)
from exdbsql.schema.changes.uses import views_reading
from exdbsql.schema.errors import ProgrammingError, invalid_object
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name, schema_of, sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.entries.parts import value_of, with_entries
from exdbsql.schema.model.entries.refs import Ref
from exdbsql.schema.model.entries.stored_texts import with_texts
from exdbsql.schema.model.names.routine_lookup import difference_function
from exdbsql.schema.model.objects.object_errors import (
    required_by,
    undefined_column,
    undefined_relation,
    undefined_type,
    wrong_kind,
)
from exdbsql.schema.model.objects.routines import Argument, Routine, user_type_text
from exdbsql.schema.model.objects.sequences import altered_sequence, made_sequence
from exdbsql.schema.model.objects.table import CommentKey, Sequence
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.table_rules import require_new_relation
from exdbsql.schema.model.text.queries import read_relations
from exdbsql.schema.structures.copies import replace
from exdbsql.schema.types.range_types import RangeType


def create_type(dictionary: Dictionary, stmt: ddl.CreateType) -> Dictionary:
    """The dictionary with the enum type."""
    made = stmt.type
    require_new_type(made.name, type_names(dictionary))
    check_composite(made, dictionary)
    if made.is_composite:
        require_new_relation(made.name, dictionary.relation_names())
    dictionary = dictionary.changed(types=dictionary.types.set(made.name, made))
    return _with_range_members(dictionary, made, stmt.role) if isinstance(made, RangeType) else dictionary


def drop_types(dictionary: Dictionary, stmt: ddl.DropType) -> Dictionary:
    """The dictionary without the types."""
    gone = [name for name in stmt.names if name in dictionary.types]
    for name in stmt.names:
        if name not in gone and (name in dictionary.tables or name in dictionary.views):
            kind = dictionary.kind_of_relation(name).lower()
            raise required_by(f"type {name}", f"{kind} {name}")
        if name not in gone and not stmt.if_exists:
            raise undefined_type(name, dictionary.types)
    for name in gone if isinstance(stmt, ddl.DropDomain) else ():
        require_domain(name, dictionary.types)
    return without_objects(dictionary, (Ref("type", name) for name in gone), cascade=stmt.cascade)


def create_sequence(dictionary: Dictionary, stmt: ddl.CreateSequence) -> Dictionary:
    """The dictionary with the sequence."""
    taken = dictionary.relation_names()
    if stmt.if_not_exists and stmt.name in taken:
        return dictionary
    require_new_relation(stmt.name, taken)
    made = _with_owner(dictionary, made_sequence(stmt.name, stmt.options), stmt.options.owned_by)
    return dictionary.changed(**added_sequence(dictionary, made))


def alter_sequence(dictionary: Dictionary, stmt: ddl.AlterSequence) -> Dictionary:
    """The dictionary with the sequence changed; a new version even where only RESTART was said."""
    if not has_relation(dictionary, stmt.name, "sequence", if_exists=stmt.if_exists, noun="sequence"):
        return dictionary
    if stmt.new_name is not None:
        return rename_relation(dictionary, stmt.name, stmt.new_name)
    made = altered_sequence(dictionary.sequences[stmt.name], stmt.options)
    made = _with_owner(dictionary, made, stmt.options.owned_by)
    return dictionary.changed(sequences=dictionary.sequences.set(made.name, made))


def _with_owner(dictionary: Dictionary, sequence: Sequence, owner: tuple[str, ...] | None) -> Sequence:
    if owner is None:
        return sequence
    if _is_identity(dictionary, sequence):
        message = "cannot change ownership of identity sequence"
        raise ProgrammingError(message, sqlstate=sqlstate.FEATURE_NOT_SUPPORTED)
    if not owner:
        return replace(sequence, owned_by=None)
    table, column = owner
    if not dictionary.table(table).has_column(column):
        raise undefined_column(column, table)
    return replace(sequence, owned_by=(table, column))


def _is_identity(dictionary: Dictionary, sequence: Sequence) -> bool:
    if sequence.owned_by is None:
        return False
    table, column = sequence.owned_by
    return dictionary.tables[table].column(column).identity is not None


def create_view(dictionary: Dictionary, stmt: ddl.CreateView) -> Dictionary:
    """The dictionary with the view; whether its query makes sense is for the layer above to say."""
    name = stmt.view.name
    if not (stmt.or_replace and has_relation(dictionary, name, "view", if_exists=True)):
        require_new_relation(name, dictionary.relation_names())
        require_no_such_type(name, dictionary.types)
    for relation in sorted(read_relations(stmt.view.query)):
        if relation.startswith("pg_") and relation != name:  # The binder looks for it among the system catalogs.
            continue
        if relation not in dictionary.tables and (relation not in dictionary.views or relation == name):
            raise undefined_relation(relation, (*dictionary.tables, *dictionary.views))
    if read_relations(stmt.view.query) & views_reading(dictionary, {name}):
        message = f"view {name} would read itself through another view"
        raise ProgrammingError(message, sqlstate=sqlstate.INVALID_OBJECT_DEFINITION)
    view = replace(stmt.view, defaults=dictionary.views.get(name, stmt.view).defaults)
    return dictionary.changed(views=dictionary.views.set(name, view))


def set_view_options(dictionary: Dictionary, statement: ddl.SetViewOptions) -> Dictionary:
    """The dictionary after ALTER VIEW ... SET, RESET or ALTER COLUMN."""
    if not has_relation(dictionary, statement.name, "view", if_exists=statement.if_exists):
        return dictionary
    name, view, access = statement.name, dictionary.views[statement.name], dictionary.access
    options = access.view_options - {(name, option) for option in statement.options}
    options |= {(name, option) for option, on in statement.options.items() if on}
    defaults = dict((*view.defaults, *statement.defaults))
    made = replace(
        view,
        check_option=view.check_option if statement.check_option is None else statement.check_option,
        defaults=tuple(sorted((column, text) for column, text in defaults.items() if text is not None)),
    )
    views = dictionary.views if made == view else dictionary.views.set(name, made)
    return dictionary.changed(views=views, access=replace(access, view_options=options))


def respell(dictionary: Dictionary, stmt: ddl.Respell) -> Dictionary:
    """The dictionary with the new text in those entries that still have the old one."""
    values = {
        (part, key): with_texts(part, value, lambda stored: stmt.new if stored.text == stmt.old else stored.text)
        for part, key in stmt.entries
        if (value := value_of(dictionary, part, key)) is not None
    }
    return dictionary.changed(**with_entries(dictionary, values))


def no_effect(dictionary: Dictionary, stmt: ddl.NoEffect) -> Dictionary:
    """The same dictionary, if the relation that the statement names exists."""
    if stmt.relation is not None and stmt.relation not in dictionary.relation_names():
        raise undefined_relation(stmt.relation, dictionary.relation_names())
    return dictionary


def comment_on(dictionary: Dictionary, stmt: ddl.CommentOn) -> Dictionary:
    """The dictionary with the comment set or removed. An empty text hides the built-in comment on public."""
    if not dictionary.has_object(stmt.key):
        refuse_system_relation(stmt.key.name, "a comment on")
        raise _nothing_to_comment(dictionary, stmt.key)
    return with_entry(dictionary, "comments", stmt.key, stmt.text or ("" if stmt.key.is_public_schema else None))


def _nothing_to_comment(dictionary: Dictionary, key: CommentKey) -> ProgrammingError:
    if key.part:
        name = key.name if key.name in dictionary.types else dictionary.table(key.name).name
        message = f'{key.kind.lower()} "{key.part}" of relation "{name}" does not exist'
        code = sqlstate.UNDEFINED_COLUMN if key.kind == "COLUMN" else sqlstate.UNDEFINED_OBJECT
        return ProgrammingError(message, sqlstate=code)
    if key.kind == "TYPE":
        return undefined_type(key.name, dictionary.types)
    if key.name in dictionary.relation_names():
        return wrong_kind(key.name, f"a {key.kind.lower()}")
    return ProgrammingError(f'{key.kind.lower()} "{key.name}" does not exist', sqlstate=sqlstate.UNDEFINED_TABLE)


def _constructors(made: RangeType) -> Iterator[Routine]:
    bounds, own = (Argument("", str(made.subtype)),) * 2, user_type_text(made.name)
    forms = {
        "range_constructor2": bounds,
        "range_constructor3": (*bounds, Argument("", "text")),
        "multirange_constructor0": (),
        "multirange_constructor1": (Argument("", own),),
        "multirange_constructor2": (Argument("", f"{own}[]", "variadic"),),
    }
    for body, arguments in forms.items():
        name = made.partner_name if body.startswith("multi") else made.name
        yield Routine(
            sibling_name(made.name, name), "function", arguments, user_type_text(name), language="internal", body=body, volatility="immutable",
            is_strict=name != made.name, parallel="safe", cost=1.0,
        )  # fmt: skip


def _with_range_members(dictionary: Dictionary, made: RangeType, role: str) -> Dictionary:
    """Complete a dictionary that has just got a range type."""
    _check_difference(dictionary, made, role)
    dictionary.access.require(role, require_schema(dictionary, schema_of(made.partner_name)), "CREATE")
    require_new_type(made.partner_name, type_names(dictionary))
    dictionary = dictionary.changed(types=dictionary.types.set(made.partner_name, made.partner))
    for one in _constructors(made):
        if current(dictionary, one) is not None:
            raise duplicate_function(one)
        routines = dictionary.routines.set(one.name, (*dictionary.routines.get(one.name, ()), one))
        dictionary = dictionary.changed(routines=routines)
    return dictionary


def _check_difference(dictionary: Dictionary, made: RangeType, role: str) -> None:
    if (name := made.difference) is None:
        return
    function, bound = difference_function(dictionary, made), str(made.subtype)
    is_for_other_type = name.endswith("mi") and name != f"{made.bound}mi"  # The binder would convert its arguments.
    if function is None and (name in dictionary.routines or is_for_other_type):
        message = f"function {bare_name(name)}({bound}, {bound}) does not exist"
        raise ProgrammingError(message, sqlstate=sqlstate.UNDEFINED_FUNCTION)
    is_immutable = function is None or (function.volatility == "immutable" and not function.is_temporary)
    if support_result(dictionary, function, quote_name(name), (bound, bound)) != "double precision" or not is_immutable:
        message = f"range subtype diff function {bare_name(name)} must be immutable and return type double precision"
        raise invalid_object(message)
    if function is not None:
        dictionary.access.require(role, function.key, "EXECUTE")
