"""Writes the syntax tree of a scalar expression as SQL, in one spelling and with all parentheses."""

from collections.abc import Callable, Iterable
from typing import Final

from exdbsql.schema.errors import NotSupportedError
from exdbsql.schema.lexer.identifiers import quote_name, quote_text
from exdbsql.schema.syntax import nodes
from exdbsql.schema.threads.recursion import recursive

Replace = Callable[[nodes.Node], str | None]

_KEYWORD_CALLS: Final = ("coalesce", "nullif", "greatest", "least")
_TRUTH: Final = {True: "TRUE", False: "FALSE", None: "UNKNOWN"}
_LIKE: Final = {"like": "LIKE", "ilike": "ILIKE", "similar": "SIMILAR TO"}


def unparse(node: nodes.Expression, place: str, replace: Replace = lambda node: None) -> str:
    """Return the text of an expression. `replace` may give the text of an operand in place of any node.

    Raises:
        NotSupportedError: it has a subquery or another part that no scalar expression has. The message names `place`.
    """
    return _Writer(place, replace).write(node)


class _Writer:
    def __init__(self, place: str, replace: Replace) -> None:
        self._place, self._replace = place, replace

    @recursive
    def write(self, node: nodes.Node | None) -> str:
        if node is None:
            return ""
        return self._replace(node) or _leaf(node) or self._operand(node) or f"({self._operation(node)})"

    def _list(self, items: Iterable[nodes.Node], separator: str = ", ") -> str:
        return separator.join([self.write(item) for item in items])

    def _operand(self, node: nodes.Node) -> str | None:
        write = self.write
        match node:
            case nodes.Cast():
                return f"CAST({write(node.operand)} AS {node.type.text})"
            case nodes.Array():
                return f"ARRAY[{self._list(node.elements)}]"
            case nodes.Row():
                return f"ROW({self._list(node.fields)})"
            case nodes.Case():
                default = f" ELSE {write(node.default)}" if node.default else ""
                return f"CASE {self._list(filter(None, [node.operand, *node.whens]), ' ')}{default} END"
            case nodes.When():
                return f"WHEN {write(node.condition)} THEN {write(node.result)}"
            case nodes.Subscript():
                return f"({write(node.operand)}){self._list(node.indexes, '')}"
            case nodes.Index():
                return f"[{write(node.lower)}{' : ' * node.is_slice}{write(node.upper)}]"
            case nodes.Field(name=str(name)):
                return f"({write(node.operand)}).{quote_name(name)}"
            case nodes.NamedArgument():
                return f"{quote_name(node.name)} => {write(node.value)}"
            case nodes.Call():
                return self._call(node)
        return None

    def _call(self, node: nodes.Call) -> str:
        if node.is_star or node.is_distinct or node.order or node.filter or node.over:
            raise self._refused("an aggregate or window function")
        if node.json is not None:
            raise self._refused(f"the clauses of {node.name.upper()}")
        args = [self.write(arg) for arg in node.args]
        if node.is_variadic:
            args[-1] = f"VARIADIC {args[-1]}"
        name = node.name if node.is_sql_form and node.name in _KEYWORD_CALLS else quote_name(node.name)
        return f"{f'{quote_name(node.schema)}.' if node.schema else ''}{name}({', '.join(args)})"

    def _operation(self, node: nodes.Node) -> str:
        write = self.write
        match node:
            case nodes.Operator():
                return f"{write(node.left)} {_operator(node)} {write(node.right)}"
            case nodes.Quantified():
                return f"{write(node.left)} {_operator(node)} {'ALL' if node.is_all else 'ANY'} ({write(node.right)})"
            case nodes.Prefix():
                return f"{_operator(node)} {write(node.operand)}"
            case nodes.Logical():
                return self._list(node.args, f" {node.op.upper()} ")
            case nodes.Not():
                return f"NOT {write(node.operand)}"
            case nodes.Collate():
                return f"{write(node.operand)} COLLATE {'.'.join(map(quote_name, node.parts))}"
            case nodes.IsDistinct():
                op = "<=>" if node.is_symbol else f"IS {'NOT ' * node.negated}DISTINCT FROM"
                return f"{write(node.left)} {op} {write(node.right)}"
            case nodes.IsNull() | nodes.IsTruth() | nodes.IsJson():
                return f"{write(node.operand)} IS {'NOT ' * node.negated}{_tested(node)}"
            case nodes.Like() | nodes.Between() | nodes.InList():
                return f"{write(node.operand)} {'NOT ' * node.negated}{self._predicate(node)}"
            case nodes.TwoGroupings():
                raise self._refused("<=> beside a comparison without parentheses")
            case nodes.Star() | nodes.Field():
                raise self._refused("a whole row")
            case nodes.Default():
                raise self._refused("DEFAULT")
        raise self._refused("a subquery")

    def _predicate(self, node: nodes.Like | nodes.Between | nodes.InList) -> str:
        if isinstance(node, nodes.Like):
            return f"{_LIKE[node.kind]} {self._list(filter(None, [node.pattern, node.escape]), ' ESCAPE ')}"
        if isinstance(node, nodes.Between):
            return f"BETWEEN {'SYMMETRIC ' * node.symmetric}{self.write(node.low)} AND {self.write(node.high)}"
        return f"IN ({self._list(node.items)})"

    def _refused(self, what: str) -> NotSupportedError:
        return NotSupportedError(f"cannot use {what} in {self._place}")


def _leaf(node: nodes.Node) -> str | None:
    match node:
        case nodes.String():
            return quote_text(node.value)
        case nodes.Number():
            return node.text
        case nodes.BitString():
            return node.text[0] + quote_text(node.text[1:])
        case nodes.Boolean():
            return _TRUTH[node.value]
        case nodes.Null():
            return "NULL"
        case nodes.Parameter():
            return f"${node.number + 1}"
        case nodes.ColumnRef():
            return ".".join(map(quote_name, node.parts))
        case nodes.ValueKeyword():
            return node.name + (f"({node.precision.text})" if node.precision else "")
    return None


def _operator(node: nodes.Operation) -> str:
    name = ".".join([*map(quote_name, node.name[:1]), *node.name[1:]])
    return f"OPERATOR({name})" if name else node.op.replace("!similar", "not similar")


def _tested(node: nodes.IsNull | nodes.IsTruth | nodes.IsJson) -> str:
    if isinstance(node, nodes.IsJson):
        return f"JSON {node.kind}{' WITH UNIQUE KEYS' * node.unique_keys}"
    return "NULL" if isinstance(node, nodes.IsNull) else _TRUTH[node.value]
