"""Resolves common types and converts values between types.

Numbers are promoted in the order smallint, integer, bigint, numeric, real, double precision. Character types become
text, and dates become timestamps. The registry says which other conversions need a cast.
 As in PostgreSQL, explicit casts round numerics half
away from zero, round floats half to even, and truncate text to the length of a varchar(n).
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any, Final

from exdbsql.engine.query.functions.registry import REGISTRY, Cast, CastContext, folder_of
from exdbsql.engine.query.functions.relative_dates import relative_date
from exdbsql.engine.query.functions.standard_casts import NUMBER_LADDER
from exdbsql.engine.query.ir.expressions import Call, Const, Expr, slots
from exdbsql.engine.query.library.array_values import map_array
from exdbsql.schema.types.composite_types import Composite
from exdbsql.schema.types.sql_types import (
    BIGINT,
    BPCHAR,
    CHAR,
    DOUBLE,
    NAME,
    NUMERIC,
    OID,
    RECORD,
    TEXT,
    SqlType,
    array_of,
)
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.record import Shape
from exdbsql.schema.versioning.overrides import overridable

NAME_CONVERSION: Final = "object_name"
"""The name of a `Call` that reads or prints a type such as regclass."""
_SPECIAL_STRINGS: Final = (CHAR.name, "aclitem")
"""They work as text, but only strings convert to them."""
_RESTRICTED_STRINGS: Final = (NAME.name, *_SPECIAL_STRINGS)
_RANK: Final = {t.name: float(rank) for rank, t in enumerate(NUMBER_LADDER)}
_RANK[OID.name] = _RANK[BIGINT.name] + 0.5


def promoted(left: SqlType, right: SqlType) -> SqlType:
    """The number type of an operation on two number types."""
    wider = max(left, right, key=lambda t: _RANK[t.name])
    # real meets an exact type as double precision, like in PostgreSQL
    if wider.name == "real" and left.name != right.name:
        return DOUBLE
    return BIGINT if wider == OID else wider.unconstrained


def common_type(types: Iterable[SqlType | None]) -> SqlType | None:
    """The type that all given types convert to implicitly; None where all are unknown; TypeError where there is none."""
    known = [t for t in types if t is not None]
    if not known:
        return None
    result = known[0]
    for t in known[1:]:
        if t == result:
            continue
        if t.is_numeric and result.is_numeric:
            result = max(result, t, key=lambda one: _RANK[one.name]).unconstrained
        elif t.is_text and result.is_text:
            result = TEXT if t.name != result.name or t.name == BPCHAR.name else result.unconstrained
        elif t.is_record and result.is_record:
            result = _common_record(result, t)
        elif t.element is not None and result.element is not None and (t.name != result.name or t.element.is_record):
            result = array_of(common_type((result.element, t.element)) or TEXT)
        elif is_same_type(t, result):
            result = t.unconstrained
        elif result.is_oid_alias and t.is_text:
            result = TEXT
        elif can_convert_implicitly(t, result):
            result = result.unconstrained
        elif can_convert_implicitly(result, t):
            result = t.unconstrained
        elif _is_string(t) and _is_string(result):
            result = TEXT
        else:
            raise TypeError(f"{result} and {t}")
    return result


def first_string_type(types: Sequence[SqlType | None]) -> SqlType | None:
    """The type that strings, or arrays of strings, have as alternatives. Return None for other types.

    They convert to each other implicitly, so PostgreSQL keeps the first. Only name does not convert to varchar and
    char(n). A length remains if all have the same type.
    """
    known = [t for t in types if t is not None]
    if not known or not all((t.element or t).is_text and t.is_array == known[0].is_array for t in known):
        return None
    first = known[0]
    if all(t == first for t in types):
        return first
    if (first.element or first).name in _SPECIAL_STRINGS and any(t != first for t in known):
        return first.represented_as
    name = next((t for t in known if (t.element or t) == NAME), None)
    return first.unconstrained if name is None or (first.element or first) == TEXT else name


def _common_record(left: SqlType, right: SqlType) -> SqlType:
    """Rows are not converted. The fields of the first type are valid for both if their types agree."""
    if left.is_composite and right.is_composite:
        raise TypeError(f"{left} and {right}")
    if left.is_composite or right.is_composite:
        return RECORD
    first, second = ([kind.name for _, kind in t.attributes or ()] for t in (left, right))
    return left if first == second and (left.attributes is None) == (right.attributes is None) else RECORD


@overridable
def comparison_types(left: SqlType, right: SqlType) -> tuple[SqlType, SqlType]:
    """The types as which two operands are compared, in every form of comparison; TypeError if they cannot be.

    An operand keeps its type if Python compares it correctly as it is, so that an index on it remains usable.
    """
    if not (left.has_order and right.has_order):
        raise TypeError(f"{left} and {right}")
    if (left.element or left).is_record and (right.element or right).is_record and left.is_array == right.is_array:
        return left, right
    if left.is_numeric and right.is_numeric:
        if left.is_float == right.is_float:
            return left, right
        rounded = (BIGINT.name, NUMERIC.name)
        return DOUBLE if left.name in rounded else left, DOUBLE if right.name in rounded else right
    if left.is_text and right.is_text:
        names = (left.name, right.name)
        ignores_spaces = BPCHAR.name in names and TEXT.name not in names
        return (BPCHAR, BPCHAR) if ignores_spaces else (TEXT, TEXT)
    if all(t.is_oid_alias or t.is_integer for t in (left, right)):
        return left, right
    target = common_type((left, right))
    assert target is not None
    return target, target


def compared_as(expr: Expr, target: SqlType) -> Expr:
    """`expr` as the value that a comparison of `target` values looks at; `expr` itself if it is that already."""
    if is_padded(target):
        return without_padding(expr)
    return convert(expr, target)


def is_same_type(one: SqlType, other: SqlType) -> bool:
    """Whether two types differ only in their modifiers. A user's type may have the name of a folder's."""
    return one.name == other.name and (one is other or folder_of(one) is folder_of(other))


def can_convert_implicitly(source: SqlType, target: SqlType) -> bool:
    """Whether a value converts without being told to."""
    if is_same_type(source, target) or (source.is_text and target.is_text):
        return True
    if source.is_record and target.is_record:
        return _can_convert_row(source, target)
    if source.element is not None and target.element is not None:
        return can_convert_implicitly(source.element, target.element)
    cast = REGISTRY.cast(source, target)
    if cast is not None and cast.context is CastContext.IMPLICIT:
        return True
    base = source.represented_as
    if source.is_oid_alias:
        return target == BIGINT or (target.is_text and target.name not in _SPECIAL_STRINGS)
    return base is not source and can_convert_implicitly(base, target)


def _can_convert_row(source: SqlType, target: SqlType) -> bool:
    """Any row is a record. A record converts to a composite type field by field; text may be an untyped literal."""
    if not target.is_composite or source.attributes is None:
        return True
    given, wanted = shape_of(source).types, shape_of(target).types
    fits = (a.is_text or can_assign(a, b) for a, b in zip(given, wanted, strict=True))
    return not source.is_composite and len(given) == len(wanted) and all(fits)


def can_assign(source: SqlType, target: SqlType) -> bool:
    """Whether INSERT and UPDATE may put a value of `source` into a column of `target` without a cast."""
    if (_is_string(target) and target.name not in _SPECIAL_STRINGS) or can_convert_implicitly(source, target):
        return True
    if source.element is not None and target.element is not None:
        return can_assign(source.element, target.element)
    cast = _find_cast(source, target)
    return cast is not None and cast.context is not CastContext.EXPLICIT


def _is_string(t: SqlType) -> bool:
    """Whether a type is in the string category, so that it converts from and to every type through text."""
    return t.is_text or (t.definition is not None and t.definition.layout[0] == "S")


def _find_cast(source: SqlType, target: SqlType) -> Cast | None:
    found = REGISTRY.cast(source, target)
    return found if found or source.names_objects else REGISTRY.cast(source.represented_as, target)


def convert(expr: Expr, target: SqlType) -> Expr:
    """`expr` as a value of `target` (parameters of the type left aside); the types must convert."""
    source = expr.known_type
    if is_padded(source) and not is_padded(target) and (target.is_array or not source.is_array):
        expr = without_padding(expr)
        source = expr.known_type
    if target == NAME and not source.is_text:
        expr, source = convert(expr, TEXT), TEXT
    if is_same_type(source, target) or (source.is_text and target.is_text and target.name not in _RESTRICTED_STRINGS):
        return expr
    if source.is_record and target.is_record:
        if not target.is_composite:
            return expr
        if isinstance(expr, Call) and expr.name == "record" and _can_convert_row(source, target):
            fields = zip(expr.args, shape_of(target).types, strict=True)
            return record_call(target, [apply_modifiers(convert(arg, t), t, explicit=False) for arg, t in fields])
    if relative := relative_date(expr, target):
        return relative
    template, checked, names = _conversion(source, target)
    if isinstance(expr, Const) and expr.value is None:
        return Const(target, True, None)
    nullable = expr.nullable or template.startswith("time_part")
    if _converts_names(source, target) or _converts_names(target, source):
        return Call(
            target.unconstrained, nullable, NAME_CONVERSION, template, (expr,), names=names, volatility="stable"
        )
    return Call(target.unconstrained, nullable, "cast", template, (expr,), checked=checked, names=names)


def _converts_names(one: SqlType, other: SqlType) -> bool:
    return one.names_objects and _is_string(other.element or other)


def _conversion(source: SqlType, target: SqlType) -> tuple[str, bool, tuple[tuple[str, Any], ...]]:
    """Template, whether the result must be checked for its range, and names. A cast may use the target's ``{length}``."""
    if (cast := _find_cast(source, target)) is not None:
        return cast.template.replace("{length}", str(target.length)), cast.checked, cast.names
    if source.is_record and target.is_record and _can_convert_row(source, target):
        return ("to_row({0})", False, (("to_row", target.coerce),)) if target.is_composite else ("{0}", False, ())
    if target.name in _SPECIAL_STRINGS:
        raise TypeError(f"{source} to {target}")
    if target.is_text:
        name = f"format_{_identifier(source.unconstrained)}"
        return f"{name}({{0}})", False, ((name, source.unconstrained.format),)
    if source.is_text:
        name = f"parse_{_identifier(target)}"
        return f"{name}({{0}})", False, ((name, target.unconstrained.parse),)
    if source.element is not None and target.element is not None:
        return _array_conversion(source.element, target.element)
    if _is_string(source) or _is_string(target):
        (first, _, names), (second, checked, more) = _conversion(source, TEXT), _conversion(TEXT, target)
        return second.replace("{0}", first), checked, (*names, *more)
    raise TypeError(f"{source} to {target}")


def _array_conversion(source: SqlType, target: SqlType) -> tuple[str, bool, tuple[tuple[str, Any], ...]]:
    inner, checked, names = ("{0}", False, ()) if is_same_type(source, target) else _conversion(source, target)
    code = inner.replace("{0}", "e")
    if checked:
        name = f"coerce_{_identifier(target.unconstrained)}"
        code, names = f"{name}({code})", (*names, (name, target.unconstrained.coerce))
    return f"map_array({{0}}, lambda e: {code})", False, (*names, ("map_array", map_array))


def shape_of(t: SqlType) -> Shape:
    """The shape of the values of a record type whose fields are known."""
    return t.shape if isinstance(t, Composite) else Shape(t.attributes or ())


def record_call(t: SqlType, fields: Sequence[Expr]) -> Expr:
    """A row of type `t`, from fields that have its types."""
    template = f"make_record({slots(len(fields))})"
    return Call(t, False, "record", template, tuple(fields), strict=False, names=(("make_record", shape_of(t)),))


def is_padded(t: SqlType) -> bool:
    """Whether a type is char(n) or an array of it."""
    return (t.element or t).name == BPCHAR.name


def _trim_elements(array: Array) -> Array:
    return map_array(array, lambda text: text.rstrip(" "))


def unpadded_rows(rows: Sequence[tuple[Any, ...]], places: Collection[int]) -> Sequence[tuple[Any, ...]]:
    """Rows whose char(n) values, or arrays of them, are converted to text at these positions."""

    def trim(value: Any) -> Any:
        return _trim_elements(value) if isinstance(value, Array) else value and value.rstrip(" ")

    return [tuple(trim(v) if at in places else v for at, v in enumerate(row)) for row in rows] if places else rows


def without_padding(expr: Expr) -> Expr:
    """A text without blanks at its end: what a char(n) is as a text, and what comparing it looks at."""
    if expr.known_type.is_array:
        names = (("trim_elements", _trim_elements),)
        return Call(array_of(TEXT), expr.nullable, "rtrim", "trim_elements({0})", (expr,), names=names)
    return Call(TEXT, expr.nullable, "rtrim", "{0}.rstrip(' ')", (expr,))


def apply_modifiers(expr: Expr, target: SqlType, *, explicit: bool) -> Expr:
    """`expr`, already of the kind of `target`, fitted to its length, precision and scale."""
    if (target.element or target).is_composite and expr.type != target:
        # The temporary table of another session keeps the old definition of an altered type.
        return Call(target, expr.nullable, "cast", "to_row({0})", (expr,), names=(("to_row", target.coerce),))
    if target == target.unconstrained:
        return expr if expr.type == target else retyped(expr, target)
    if isinstance(expr, Const) and expr.value is None:
        return Const(target, True, None)
    if not explicit and expr.type == target:
        return expr
    if explicit and target.is_text and target.length is not None:
        template = f"{{0}}[:{target.length}]"
        if target.name == "character":
            template += f".ljust({target.length})"
        return Call(target, expr.nullable, "cast", template, (expr,))
    name, fit = f"coerce_{_identifier(target)}", target.coerce
    if explicit and (resize := _resizer(target)) is not None:
        name, fit = f"resize_{_identifier(target)}", resize
    return Call(target, expr.nullable, "cast", f"{name}({{0}})", (expr,), names=((name, fit),))


def _resizer(target: SqlType) -> Callable[[Any], Any] | None:
    """The function that an explicit cast applies for a length, if it differs from an assignment."""
    if target.element is not None:
        each = _resizer(target.element)
        return None if each is None else lambda array: map_array(array, each)
    definition, length = target.definition, target.length
    if target.is_text and length is not None:
        return lambda text: target.coerce(text[:length])
    resize = definition.modifier.resize if definition and definition.modifier else None
    return None if resize is None or length is None else lambda value: resize(value, length)


def with_fields(text: Expr, target: SqlType) -> Expr:
    """A text as an interval with the fields of `target`, which say what a number without a unit is."""
    if isinstance(text, Const) and text.value is None:
        return Const(target, True, None)
    name = f"read_{_identifier(target)}"
    return Call(target, text.nullable, "cast", f"{name}({{0}})", (text,), names=((name, target.parse),))


def retyped(expr: Expr, target: SqlType) -> Expr:
    """The same value under another name of its type (text for varchar)."""
    return Call(target, expr.nullable, "cast", "{0}", (expr,))


def _identifier(t: SqlType) -> str:
    return "".join(c if c.isalnum() else "_" for c in str(t).replace("[]", " array")).strip("_")
