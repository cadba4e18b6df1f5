"""Parses and formats JSON text by PostgreSQL's rules for json and jsonb.

The standard library parses the syntax. This module adds the rules for NaN, lone surrogates, depth, key order, numeric
precision and U+0000. A *root* is a document as plain values: dict (in jsonb key order), list, str, bool, int, Decimal
or None.
"""

import json
from collections.abc import Callable, Collection, Iterable, Iterator
from decimal import Decimal
from typing import Any, Final, NoReturn

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError
from exdbsql.schema.memory.size_limits import (
    OBJECT_BYTES,
    POINTER_BYTES,
    SMALL,
    check_memory,
    check_size,
    checked_join,
)
from exdbsql.schema.threads.preemption import give_way, preempted, yielding
from exdbsql.schema.values.conversion import shortened
from exdbsql.schema.values.numbers import format_numeric, parse_json_number

MAX_DEPTH: Final = 256
"""Arrays and objects within each other in one document, at most."""
_MAX_PLAIN_DIGITS: Final = 4_000  # of an int that Python converts to and from text without complaint
_quoted: Callable[[str], str] = json.encoder.encode_basestring


def ordered(members: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """A dict with the keys in the order that jsonb keeps; the last of equal keys counts."""
    found = dict(members)
    if len(found) < 2:
        return found
    if not "".join(found).isascii():
        return dict(sorted(found.items(), key=_member_order))
    keys = sorted(found)
    keys.sort(key=len)
    return found if keys == [*found] else {key: found[key] for key in yielding(keys)}


def _member_order(member: tuple[str, Any]) -> tuple[int, bytes]:
    key = member[0].encode("utf-8", "surrogatepass")
    return len(key), key


def write(node: Any) -> str:
    """A root as text, with PostgreSQL's blanks."""
    if type(node) is str and len(node) > SMALL:
        check_size(sum(len(_quoted(node[at : at + SMALL])) for at in range(0, len(node), SMALL) if give_way()))
    try:
        return SCALAR_WRITERS.get(type(node), _ENCODER.encode)(node)
    except TypeError, ValueError:  # a nested Decimal, or an int of very many digits
        return checked_join("", _pieces(node))


SCALAR_WRITERS: Final[dict[type, Callable[[Any], str]]] = {
    str: _quoted,
    int: repr,
    Decimal: format_numeric,
    **dict.fromkeys((bool, type(None)), {True: "true", False: "false", None: "null"}.__getitem__),
}
_SCALARS: Final = frozenset(SCALAR_WRITERS)
_FEW_MEMBERS: Final = 12


def write_members(keys: Collection[str], nodes: Collection[Any]) -> str:
    """Like `write`, for the keys and members of an object. Setting up the encoder takes longer than a few scalars."""
    if len(nodes) <= _FEW_MEMBERS and _SCALARS.issuperset(map(type, nodes)):
        try:
            parts = [f"{_quoted(key)}: {SCALAR_WRITERS[type(node)](node)}" for key, node in zip(keys, nodes)]  # noqa: B905  the argument is slow
        except ValueError:  # an int of very many digits
            pass
        else:
            return f"{{{', '.join(parts)}}}"
    return write(dict(zip(keys, nodes)))  # noqa: B905  the argument is slow


def _pieces(node: Any) -> Iterator[str]:
    if isinstance(node, dict):
        before = "{"
        for key, member in yielding(node.items()):
            yield f"{before}{_quoted(key)}: "
            yield from _pieces(member)
            before = ", "
        yield "}" if node else "{}"
    elif isinstance(node, list):
        before = "["
        for element in yielding(node):
            yield before
            yield from _pieces(element)
            before = ", "
        yield "]" if node else "[]"
    elif isinstance(node, str):
        yield _quoted(node)
    elif isinstance(node, Decimal) or (isinstance(node, int) and not isinstance(node, bool)):
        yield format_numeric(Decimal(node))
    else:
        yield {True: "true", False: "false", None: "null"}[node]


def _refuse_constant(word: str) -> NoReturn:
    raise ValueError(f'Token "{word}" is invalid.')


def number_of(text: str) -> int | Decimal:
    if preempted:
        give_way()
    number = parse_json_number(text)
    exponent = number.as_tuple().exponent
    if isinstance(exponent, int) and exponent > 0 and number.adjusted() < _MAX_PLAIN_DIGITS:
        return int(number)
    return number


def whole_number(text: str) -> int | Decimal:
    """The node for an integer in decimal digits."""
    return int(text) if len(text) < _MAX_PLAIN_DIGITS else parse_json_number(text)


_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, check_circular=False)
_DECODER: Final = json.JSONDecoder(
    object_pairs_hook=ordered, parse_float=number_of, parse_int=whole_number, parse_constant=_refuse_constant
)
_SHORT_DECODER: Final = json.JSONDecoder(
    object_pairs_hook=ordered, parse_float=number_of, parse_constant=_refuse_constant
)
"""For a text that is too short for an integer of `_MAX_PLAIN_DIGITS`."""
# The type json keeps the text: what its numbers and keys mean does not matter.
_SYNTAX: Final = json.JSONDecoder(parse_float=bool, parse_int=bool, parse_constant=_refuse_constant)


def check_syntax(text: str) -> None:
    """Raises DataError 22P02 where `text` is not JSON, 54001 where it is nested too deep."""
    _require_depth(_load(text, _SYNTAX), text)


def _load(text: str, decoder: json.JSONDecoder) -> Any:
    if len(text) > SMALL:
        objects = text.count("[") + text.count("{") + text.count('"') // 2
        check_memory(len(text) + OBJECT_BYTES * objects + POINTER_BYTES * text.count(","))
    try:
        return decoder.decode(text)
    except RecursionError:
        raise too_deep() from None
    except ValueError as problem:
        where = f" (character {problem.pos + 1})" if isinstance(problem, json.JSONDecodeError) else ""
        message = f"invalid input syntax for type json: {shortened(text)!r}"
        detail = f"{problem.msg}{where}." if isinstance(problem, json.JSONDecodeError) else str(problem)
        raise DataError(message, sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION, detail=detail) from None


def too_deep() -> DataError:
    message = f"JSON nested more than {MAX_DEPTH} levels deep"
    return DataError(message, sqlstate=sqlstate.STATEMENT_TOO_COMPLEX)


def _require_depth(root: Any, text: str) -> None:
    if text.count("[") + text.count("{") > MAX_DEPTH:
        require_levels(root, MAX_DEPTH)


def require_levels(root: Any, bound: int) -> None:
    """Raises where arrays and objects are nested more than `bound` levels deep; does not recurse itself."""
    level, depth = [root], 0
    while level := [node for node in level if isinstance(node, (dict, list))]:
        if preempted:
            give_way()
        depth += 1
        if depth > bound:
            raise too_deep()
        level = [child for node in level for child in (node.values() if isinstance(node, dict) else node)]


def _check_strings(node: Any) -> None:
    if isinstance(node, str):
        check_text(node)
    elif isinstance(node, dict):
        for key, member in yielding(node.items()):
            check_text(key)
            _check_strings(member)
    elif isinstance(node, list):
        for element in yielding(node):
            _check_strings(element)


def check_text(text: str) -> str:
    if "\0" in text:
        raise DataError("\\u0000 cannot be part of jsonb text", sqlstate=sqlstate.UNTRANSLATABLE_CHARACTER)
    try:
        text.encode()
    except UnicodeEncodeError:
        message = "invalid input syntax for type json: half of a surrogate pair"
        raise DataError(message, sqlstate=sqlstate.INVALID_TEXT_REPRESENTATION) from None
    return text


def parse_root(text: str) -> Any:
    """The root that JSON `text` stands for. Raises DataError 22P02, 22P05, 22003, 54001."""
    root = _load(text, _SHORT_DECODER if len(text) < _MAX_PLAIN_DIGITS else _DECODER)
    if len(text) > MAX_DEPTH:
        _require_depth(root, text)
    if "\\u" in text:  # only escapes can bring in what is forbidden, or text that was no text before
        _check_strings(root)
    elif "\0" in text or not text.isascii():
        check_text(text)
    return root
