"""Creates what belongs to a range type: its multirange type and the constructors of both.

As in PostgreSQL, the constructors are functions of their own. They keep their names when a type is renamed.
"""

from collections.abc import Iterator

from exdbsql.schema import sqlstate
from exdbsql.schema.changes.entries import current
from exdbsql.schema.changes.extension_uses import duplicate_function
from exdbsql.schema.changes.ownership import require_schema
from exdbsql.schema.changes.routine_rules import support_result
from exdbsql.schema.changes.type_rules import require_new_type, type_names
from exdbsql.schema.errors import ProgrammingError, invalid_object
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.lexer.stored_names import bare_name, schema_of, sibling_name
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.names.routine_lookup import difference_function
from exdbsql.schema.model.objects.routine_types import user_type_text
from exdbsql.schema.model.objects.routines import Argument, Routine
from exdbsql.schema.types.range_types import RangeType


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


def with_range_members(dictionary: Dictionary, made: RangeType, role: str) -> Dictionary:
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
