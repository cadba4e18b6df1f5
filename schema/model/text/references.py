"""Finds and replaces the names of relations and types in stored text. The syntax tree decides what is a name."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final, NamedTuple

from exdbsql.schema.lexer.identifiers import quote_name, quote_text, split_identifiers
from exdbsql.schema.lexer.stored_names import PUBLIC_SCHEMA, SEPARATOR, SYSTEM_SCHEMAS
from exdbsql.schema.lexer.tokens import Token, TokenKind, scan
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.text.queries import table_nodes
from exdbsql.schema.model.text.stored_calls import trees
from exdbsql.schema.syntax import nodes
from exdbsql.schema.syntax.tree import find_all, walk
from exdbsql.schema.types.identifier_types import OID_ALIASES
from exdbsql.schema.types.type_names import is_built_in
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.array_text import parse_array
from exdbsql.schema.values.object_names import is_oid_text

_IDENTIFIERS: Final = (TokenKind.WORD, TokenKind.QUOTED_NAME)
_SEQUENCE_FUNCTIONS: Final = ("nextval", "currval", "setval")
_RELATION_FUNCTIONS: Final = frozenset(
    [
        "pg_relation_size",
        "pg_table_size",
        "pg_indexes_size",
        "pg_total_relation_size",
        "pg_index_has_property",
        "pg_index_column_has_property",
    ]
)
"""The other functions whose first parameter is a regclass."""
_CONSTANT_KINDS: Final = {"regclass": "string", "regtype": "type", "regproc": "routine", "regprocedure": "routine"}
_SYSTEM_TYPES: Final = frozenset([*OID_ALIASES, "oid", "name", "jsonpath", "int2vector", "oidvector"])
"""In a cast, these hide a type or a table of their name."""


Edits = dict[tuple[int, int], str]
"""The new text for each span."""


class Reference(NamedTuple):
    """A name in a text.

    Attributes:
        kind: "relation", "type", "collation", "string" for a relation in a string constant,
            or "routine" for a routine in one.
        suffix: for a type or a routine in a string constant, what follows the name, such as ``[]``.
    """

    kind: str
    parts: tuple[str, ...]
    start: int
    end: int
    suffix: str | None = None

    def spelled(self, name: str) -> str:
        """The text that replaces this reference with `name`, which is SQL text."""
        return quote_text(name + (self.suffix or "")) if self.kind == "string" or self.suffix is not None else name

    def pointing_at(self, stored: str) -> str:
        """Like `spelled`, for a stored name. The session reads a regtype, so that needs its schema."""
        needs_schema = SEPARATOR not in stored and (
            self.suffix is not None or (self.kind == "type" and is_built_in(stored))
        )
        return self.spelled(f"{PUBLIC_SCHEMA}." * needs_schema + quote_name(stored))

    def shifted(self, offset: int) -> Reference:
        """The reference in a text that has `offset` more characters before it."""
        return self._replace(start=offset + self.start, end=offset + self.end)


def replaced(text: str, replacements: Mapping[tuple[int, int], str]) -> str:
    """The text with the spans replaced."""
    for (start, end), new in sorted(replacements.items(), reverse=True):
        text = text[:start] + new + text[end:]
    return text


def dotted_name(tokens: Sequence[Token], at: int) -> list[Token]:
    """The identifiers of the possibly qualified name that begins at an index."""
    found: list[Token] = []
    while at < len(tokens) and tokens[at].kind in _IDENTIFIERS and (not found or tokens[at - 1].is_symbol(".")):
        found.append(tokens[at])
        at += 2
    return found


@text_cache(4096)
def references_in(text: str) -> tuple[Reference, ...]:
    """The names in an expression, a query or a body. Unqualified built-in types are omitted."""
    return tuple(one.shifted(offset) for offset, tree in trees(text) for one in _tree_references(text[offset:], tree))


def _tree_references(text: str, root: nodes.Node) -> Iterator[Reference]:
    yield from (Reference("relation", table.parts, table.start, table.end) for table in table_nodes(root))
    constants: dict[nodes.String, str] = {}
    for node in walk(root):
        match node:
            case nodes.TypeName(_, written, ("double",)) if "precision" in written.lower():
                pass
            case nodes.TypeName(start, _, parts) if _may_be_user_type(parts):
                yield Reference("type", parts, start, _name_end(text, start, parts))
            case nodes.Cast():
                constants.update(_cast_constants(node))
            case nodes.Call() if (argument := _first_argument(node, _SEQUENCE_FUNCTIONS)) is not None:
                while isinstance(argument, nodes.Cast):
                    argument = argument.operand
                if isinstance(argument, nodes.String):
                    constants[argument] = "string"
    for constant, kind in constants.items():
        yield from _constant_reference(text, constant, kind)


def _may_be_user_type(parts: tuple[str, ...]) -> bool:
    return len(parts) > 1 or not (is_built_in(parts[0]) or parts[0] in _SYSTEM_TYPES)


def _name_end(text: str, start: int, parts: tuple[str, ...]) -> int:
    *_, last = islice(scan(text, start), 2 * len(parts) - 1)
    return last.end


def _first_argument(call: nodes.Call, functions: Collection[str]) -> nodes.Expression | None:
    return call.args[0] if call.args and call.name in functions and call.schema in (None, "pg_catalog") else None


def _cast_constants(cast: nodes.Cast) -> Iterator[tuple[nodes.String, str]]:
    """The constants that a cast reads as the names of objects, each with its kind of reference."""
    if (kind := _constant_kind(cast)) and (isinstance(cast.operand, nodes.Array) or not cast.type.is_array):
        yield from ((one, kind) for one in string_elements(cast.operand))


def _constant_kind(cast: nodes.Cast) -> str | None:
    *schema, name = cast.type.parts
    return _CONSTANT_KINDS.get(name) if schema in ([], ["pg_catalog"]) else None


def string_elements(value: nodes.Expression) -> Iterator[nodes.String]:
    """A string constant, or those of an ARRAY constructor."""
    if isinstance(value, nodes.String):
        yield value
    for element in value.elements if isinstance(value, nodes.Array) else ():
        yield from string_elements(element)


def _constant_reference(text: str, constant: nodes.String, kind: str) -> Iterator[Reference]:
    value, start, end = constant.value, constant.start, next(scan(text, constant.start)).end
    if kind == "string":
        if not is_oid_text(value):
            yield Reference(kind, split_identifiers(value), start, end)
    elif name := dotted_name(list(scan(value)), 0):
        parts = tuple(token.value for token in name)
        if kind == "routine" or _may_be_user_type(parts):
            yield Reference(kind, parts, start, end, value[name[-1].end :])


def cast_strings(text: str) -> Iterator[int]:
    """The start of each string whose cast does not read it as the name of an object."""
    for offset, tree in trees(text):
        for cast in find_all(tree, nodes.Cast):
            if isinstance(cast.operand, nodes.String) and not _constant_kind(cast):
                yield offset + cast.operand.start


def implied_casts(text: str) -> Iterator[int]:
    """The end of each string constant that is a regclass only because of the function that takes it."""
    for offset, tree in trees(text) if "pg_" in text.lower() else ():
        for call in find_all(tree, nodes.Call):
            if isinstance(argument := _first_argument(call, _RELATION_FUNCTIONS), nodes.String):
                yield next(scan(text, offset + argument.start)).end


def array_constructors(text: str) -> Iterator[tuple[tuple[int, int], str]]:
    """The edits that turn ``'{a,b}'::regclass[]`` into ``ARRAY['a', 'b']::regclass[]``, whose names follow renames."""
    for offset, tree in trees(text) if "{" in text else ():
        unlabelled = {one.value: offset + one.end for one in find_all(tree, nodes.Target) if one.label is None}
        for cast in find_all(tree, nodes.Cast):
            is_followed = _constant_kind(cast) or cast.type.parts[-1] == "regnamespace"
            if is_followed and cast.type.is_array and isinstance(cast.operand, nodes.String):
                token = next(scan(text, offset + cast.operand.start))
                if (names := parse_array(cast.operand.value, str)) and not names.explicit_bounds:
                    yield (token.start, token.end), _constructor(names)
                    if cast in unlabelled:
                        yield (unlabelled[cast], unlabelled[cast]), f" AS {cast.type.parts[-1]} "


def _constructor(value: Array | str | None) -> str:
    if isinstance(value, Array):
        return f" ARRAY[{', '.join(map(_constructor, value))}]"
    return "NULL" if value is None else quote_text(value)


def code_references(text: str) -> list[Reference]:
    """The relations and types that a text names outside the system schemas."""
    found = (one for one in references_in(text) if one.kind != "routine")
    return [one for one in found if len(one.parts) < 2 or one.parts[-2] not in SYSTEM_SCHEMAS]


@text_cache(1024)
def referenced_types(text: str) -> frozenset[str]:
    """The names that a text has in the place of a type, apart from those of built-in types."""
    found = (name.parts for _, tree in trees(text) for name in find_all(tree, nodes.TypeName))
    names = (parts for parts in found if parts[:-1] != ("pg_catalog",))
    return frozenset(parts[-1] for parts in names if parts[0] == PUBLIC_SCHEMA or not is_built_in(parts[-1]))


def referenced_relations(text: str) -> frozenset[str]:
    """The stored names of the relations in the string constants of a stored text, as in ``nextval('s')``."""
    return frozenset(_spelled_name(one) for one in code_references(text) if one.kind == "string")


def _spelled_name(reference: Reference) -> str:
    """The stored name that a reference spells. The name of a sequence may have dots and lack its quotes."""
    parts = reference.parts
    return ".".join(parts[1:] if len(parts) > 1 and parts[0] == PUBLIC_SCHEMA else parts)
