"""Reads an expression by the precedence of its operators (PostgreSQL's manual, section 4.1.6).

Unlike in PostgreSQL, comparisons can be chained, and ``<`` then binds before ``=``. ``<=>`` has two precedences; see
`nodes.TwoGroupings`. Only stored text has the precedence MATCH (:mod:`exdbsql.schema.syntax.stored_forms`).
"""

from collections.abc import Iterator
from typing import Final

from exdbsql.schema.lexer.stored_names import OVERLOAD_ID, bare_name
from exdbsql.schema.lexer.tokens import OPERATOR_CHARACTERS, is_operator_symbol
from exdbsql.schema.syntax import nodes, operands
from exdbsql.schema.syntax.nodes import Expression
from exdbsql.schema.syntax.reader import END, PARAMETER, STRING, Departure, Reader
from exdbsql.schema.syntax.tree import same
from exdbsql.schema.threads.recursion import recursive
from exdbsql.schema.versioning.overrides import overridable

OR, AND, NOT, IS, EQUALITY, ORDERING, PREDICATE, DISTANCE, MATCH, OTHER = range(1, 11)
SUM, PRODUCT, POWER, AT, COLLATE, SIGN = range(11, 17)

_SYMBOLS: Final = {
    **dict.fromkeys(("=", "==", "<>", "!="), EQUALITY),
    "<=>": DISTANCE,
    **dict.fromkeys(("<", "<=", ">", ">="), ORDERING),
    **dict.fromkeys(("~", "~*", "!~", "!~*", "~~", "~~*", "!~~", "!~~*"), MATCH),
    **dict.fromkeys("+-", SUM),
    **dict.fromkeys("*/%", PRODUCT),
    "^": POWER,
    "=>": 0,
}
_PREDICATES: Final = ("in", "between", "like", "ilike", "similar", "regexp", "rlike")
_WORDS: Final = {
    "or": OR,
    "and": AND,
    **dict.fromkeys(("is", "isnull", "notnull"), IS),
    **dict.fromkeys((*_PREDICATES, "not"), PREDICATE),
    "operator": OTHER,
    "at": AT,
    "collate": COLLATE,
}
_SPELLINGS: Final = {"==": "=", "!=": "<>"}
_AFTER_A_LABEL: Final = frozenset(
    [END, ",", ")", "from", "into", "where", "group", "order", "limit", "union", "intersect", "except"]
)
_QUANTIFIERS: Final = ("any", "some", "all")
_TRUTH: Final = {"true": True, "false": False, "unknown": None}
NORMAL_FORMS: Final = ("nfc", "nfd", "nfkc", "nfkd")
_WITH_QUESTION_MARK: Final = ("?|", "?-", "?#", "?&", "@?", "?@", "?~", "?@>", "?<@", "^?", "?||", "?-|")


def implied_operations(node: nodes.Node) -> Iterator[tuple[str, Expression, Expression]]:
    """The symbol and the operands of each operator that a keyword implies."""
    match node:
        case nodes.InList():
            yield from (("<>" if node.negated else "=", node.operand, item) for item in node.items)
        case nodes.InQuery():
            yield "=", node.operand, nodes.Null(node.start)
        case nodes.Between():
            yield "<" if node.negated else ">=", node.operand, node.low
            yield ">" if node.negated else "<=", node.operand, node.high
        case nodes.Like():
            yield "!" * node.negated + {"like": "~~", "ilike": "~~*"}.get(node.kind, "~"), node.operand, node.pattern
        case nodes.IsDistinct(is_symbol=False):
            yield "=", node.left, node.right
        case nodes.Case(operand=Expression() as operand):
            yield from (("=", operand, one.condition) for one in node.whens)
        case nodes.Call(name="nullif", args=[left, right]):
            yield "=", left, right


@recursive
def read_expression(reader: Reader, above: int = 0) -> Expression:
    """Read an expression, up to the first operator whose precedence is not higher than `above`."""
    first, distances, count = reader.at, reader.distances, reader.placeholders.count
    left = _prefixed(reader)
    while (level := next_precedence(reader)) > above:
        if level <= AND:
            left = _chain(reader, left, level)
        elif level == IS:
            left = _test(reader, left)
        elif level == PREDICATE:
            left = _predicate(reader, left)
        elif level == AT:
            start = reader.start
            reader.expect("at", "time", "zone")
            left = nodes.Call(start, "timezone", [read_expression(reader, AT), left], is_sql_form=True)
        elif level == COLLATE:
            left = nodes.Collate(reader.take().start, left, *_collation(reader))
        else:
            left = _binary(reader, left, level)
    if reader.distances == distances or above >= EQUALITY:
        return left
    reader.move_to(first)
    reader.distances, reader.placeholders.count = None, count
    loose = read_expression(reader, above)
    reader.distances = distances
    return left if same(left, loose) else nodes.TwoGroupings(left.start, left, loose)


def next_precedence(reader: Reader) -> int:
    """The precedence of the operator that comes next, or 0. A keyword that ends a select item is its label."""
    key = reader.key
    level = _WORDS.get(key)
    if level is None:
        if key == PARAMETER:
            return OTHER if reader.tokens[reader.at].value == "?" else 0
        if key == "<=>" and reader.distances is None:
            return EQUALITY
        level = _SYMBOLS.get(key, OTHER) if OPERATOR_CHARACTERS.issuperset(key) else 0
        return OTHER if level == MATCH and reader.departures is None else level
    following = reader.peek()
    if key == "not":
        return level if following in (*_PREDICATES, "null", "~") else 0
    if key in ("at", "similar", "operator"):
        return level if following == {"at": "time", "similar": "to", "operator": "("}[key] else 0
    return 0 if following in _AFTER_A_LABEL and key not in ("isnull", "notnull") else level


@overridable
def read_prefix_operand(reader: Reader) -> Expression:
    """Read the operand of a prefix operator other than NOT and a sign."""
    return read_expression(reader, OTHER)


def _prefixed(reader: Reader) -> Expression:
    key, start = reader.key, reader.start
    if key in ("not", "!"):
        reader.take()
        return nodes.Not(start, read_expression(reader, NOT))
    if key in ("-", "+"):
        reader.take()
        return nodes.Prefix(start, key, read_expression(reader, SIGN))
    is_operator = OPERATOR_CHARACTERS.issuperset(key) and key != "*" and _SYMBOLS.get(key, OTHER) in (MATCH, OTHER)
    if is_operator or (key == "operator" and reader.peek() == "("):
        op, name, overload = read_operator(reader) if key == "operator" else (reader.take().value, (), None)
        return nodes.Prefix(start, op, read_prefix_operand(reader), name=name, overload=overload)
    return operands.read_operand(reader)


def _chain(reader: Reader, first: Expression, level: int) -> Expression:
    start, args = reader.start, [first]
    while next_precedence(reader) == level:
        reader.take()
        args.append(read_expression(reader, level))
    return nodes.Logical(start, "and" if level == AND else "or", args)


def read_operator(reader: Reader) -> tuple[str, tuple[str, ...], str | None]:
    """Read an operator in any spelling, and return the fields of `nodes.Operation`."""
    if reader.key != "operator":
        return _read_symbol(reader), (), None
    reader.expect("operator", "(")
    name = (reader.take().value,) if reader.is_name() else ()
    if name and is_operator_symbol(bare_name(name[0])) and reader.accept(")"):
        return bare_name(name[0]), name, None
    if name:
        reader.expect(".")
        if OVERLOAD_ID.fullmatch(name[0]) and reader.is_name():
            stored = reader.take().value
            if not is_operator_symbol(bare_name(stored)):
                raise reader.error(expected="an operator")
            reader.expect(")")
            return bare_name(stored), (stored,), name[0]
    if reader.key != PARAMETER and not OPERATOR_CHARACTERS.issuperset(reader.key):
        raise reader.error(expected="an operator")
    op = _read_symbol(reader)
    reader.expect(")")
    return op, name and (*name, op), None


def _read_symbol(reader: Reader) -> str:
    """The lexer makes every ``?`` a placeholder. Where an operator stands, it is a part of that operator."""
    op = reader.take().value
    if op in ("?", "@", "^") and reader.is_adjacent() and op + reader.tokens[reader.at].value in _WITH_QUESTION_MARK:
        return op + reader.take().value
    return _SPELLINGS.get(op, op)


def _binary(reader: Reader, left: Expression, level: int) -> Expression:
    start, (op, name, overload) = reader.start, read_operator(reader)
    in_catalog = name[:1] == ("pg_catalog",)
    if reader.key in _QUANTIFIERS:
        node = _quantified(reader, start, op, left, in_catalog)
        node.name, node.overload = name, overload
        return node
    right = _pattern(reader, start) if level == MATCH else read_expression(reader, level)
    if op == "<=>":
        reader.distances = None if reader.distances is None else reader.distances + 1
        return nodes.IsDistinct(start, left, right, True, is_symbol=True)
    return nodes.Operator(start, op, left, right, in_catalog, name=name, overload=overload)


def _pattern(reader: Reader, operator_start: int) -> Expression:
    """Read the right operand of a pattern operator in stored text."""
    start, end = reader.start, reader.end
    pattern = first = read_expression(reader, OTHER)
    while next_precedence(reader) == OTHER:
        pattern = _binary(reader, pattern, OTHER)
    if pattern is not first and reader.departures is not None:
        as_new = (start, start, "("), (reader.end, reader.end, ")")
        as_stored = operator_start, end, f"OPERATOR({reader.text[operator_start:end]})"
        reader.departures.append(Departure(as_new, None, (as_stored,)))
    return pattern


def _quantified(reader: Reader, start: int, op: str, left: Expression, in_catalog: bool = False) -> nodes.Quantified:
    is_all = reader.take().value == "all"
    if reader.key == "array":
        first, array = reader.at, operands.read_operand(reader)
        reader.require_parentheses(first, "the operand of ANY or ALL")
        return nodes.Quantified(start, op, left, array, is_all, in_catalog)
    reader.expect("(")
    right = operands.read_query_or_expression(reader)
    reader.expect(")")
    return nodes.Quantified(start, op, left, right, is_all, in_catalog)


def _collation(reader: Reader) -> tuple[str, str | None]:
    reader.accept("pg_catalog", ".")
    if reader.key == STRING:
        return reader.string_as_name(), None
    *schema, name = [reader.take().value] if reader.key == "default" else reader.dotted_name()
    return name, ".".join(schema) or None


def _test(reader: Reader, operand: Expression) -> Expression:
    """Read what begins with IS."""
    token = reader.take()
    start = token.start
    if token.value != "is":
        return nodes.IsNull(start, operand, token.value == "notnull")
    negated = reader.accept("not")
    if reader.accept("null"):
        return nodes.IsNull(start, operand, negated)
    if reader.key in _TRUTH:
        return nodes.IsTruth(start, operand, _TRUTH[reader.take().value], negated)
    if reader.accept("distinct"):
        reader.expect("from")
        return nodes.IsDistinct(start, operand, read_expression(reader, IS), negated)
    if reader.accept("json"):
        kind = reader.accept_one_of("value", "scalar", "array", "object") or "value"
        unique = reader.accept("with", "unique")
        if unique or reader.accept("without", "unique"):
            reader.accept("keys")
        return nodes.IsJson(start, operand, kind, unique, negated)
    if reader.key == "document":
        raise reader.unsupported("IS DOCUMENT", hint="Use xml_is_well_formed_document.")
    args = [operand]
    if reader.key in NORMAL_FORMS:
        args.append(nodes.String(reader.start, reader.take().value.upper()))
    if not reader.accept("normalized"):
        raise reader.error(expected="NULL, TRUE, FALSE or DISTINCT FROM")
    call = nodes.Call(start, "is_normalized", args, is_sql_form=True)
    return nodes.Not(start, call) if negated else call


def _predicate(reader: Reader, operand: Expression) -> Expression:
    start, negated = reader.start, reader.accept("not")
    word = reader.take().value
    if word == "null":
        return nodes.IsNull(start, operand, True)
    if word == "in":
        return _membership(reader, start, operand, negated)
    if word == "between":
        symmetric = reader.accept_one_of("symmetric", "asymmetric") == "symmetric"
        low = read_expression(reader, NOT)
        reader.expect("and")
        return nodes.Between(start, operand, low, read_expression(reader, PREDICATE), symmetric, negated)
    if word == "~":  # NOT REGEXP has the same precedence, and !~ does not.
        reader.refuse_spelling(reader.at - 1, "write !~ instead of NOT ~", (reader.end - 1, reader.end, "REGEXP "))
    if word in ("regexp", "rlike", "~"):
        return nodes.Operator(start, "!~" if negated else "~", operand, read_expression(reader, PREDICATE))
    if word == "similar":
        reader.expect("to")
    if reader.key in _QUANTIFIERS:
        op = {"like": "~~", "ilike": "~~*", "similar": "similar to"}[word]
        return _quantified(reader, start, "!" * negated + op, operand)
    pattern = read_expression(reader, PREDICATE)
    has_escape = reader.peek() not in _AFTER_A_LABEL and reader.accept("escape")
    escape = read_expression(reader, PREDICATE) if has_escape else None
    kind: nodes.LikeKind = "like" if word == "like" else "ilike" if word == "ilike" else "similar"
    return nodes.Like(start, kind, operand, pattern, escape, negated)


def _membership(reader: Reader, start: int, operand: Expression, negated: bool) -> Expression:
    if reader.key == "[":
        at, opening, items = reader.at, reader.start, operands.read_array(reader, start).elements
        is_query = len(items) == 1 and isinstance(items[0], nodes.Subquery)  # Parentheses would change its meaning.
        edits = () if is_query else ((opening, opening + 1, "("), (reader.end - 1, reader.end, ")"))
        reader.refuse_spelling(at, "the list of IN needs parentheses", *edits)
        return nodes.InList(start, operand, items, negated)
    reader.expect("(")
    if reader.accept(")"):
        return nodes.InList(start, operand, [], negated)
    first = operands.read_query_or_expression(reader)
    items = reader.list_of(read_expression) if reader.accept(",") else []
    reader.expect(")")
    if isinstance(first, nodes.Query):
        return nodes.InQuery(start, operand, first, negated)
    return nodes.InList(start, operand, [first, *items], negated)
