"""Gives MySQL's expressions their meaning in the target. A construct without a rule is refused.

`_add_dependent_keys` completes GROUP BY. MySQL follows functional dependencies across joins, and the target only within
one table.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from sqlglot import ErrorLevel, exp

from exdbsql.shell.importing.mysql.clauses import TOKEN
from exdbsql.shell.importing.mysql.constants import TEXT_TYPES
from exdbsql.shell.importing.mysql.differences import COMPARISONS, find_differences, is_stored_order
from exdbsql.shell.importing.mysql.functions import CALLS, RULES, rounded
from exdbsql.shell.importing.mysql.operands import (
    EXACT_TEXT,
    as_condition,
    as_moment,
    as_number,
    as_text,
    by_code_point,
    decimal,
    has_type,
    ignores_case,
    is_boolean,
    is_enum,
    is_exact,
    is_float,
    is_integer,
    is_text,
    output_columns,
    scale,
    sort_key,
    sorts_distinct_values,
)
from exdbsql.shell.importing.steps import Name
from exdbsql.shell.importing.translation.expressions import Node, Relation, Translator, UntranslatableError
from exdbsql.shell.importing.translation.names import literal, qualified
from exdbsql.shell.importing.translation.templates import build, enclosed, typed

_TYPE: Final = exp.DataType.Type
_CALL_PREFIX: Final = "mysql_call_"
_NOW: Final = re.compile(r"(?i)\(?(?:now|sysdate|current_timestamp)(?:\(\))?\)?")
_UNCHANGED: Final = frozenset(
    {
        *("select", "from", "table", "tablealias", "identifier", "star", "with", "cte", "group", "order", "limit"),
        *("offset", "distinct", "null", "boolean", "var", "datatype", "datatypeparam"),
        *("interval", "count", "exists", "windowspec", "rownumber", "rank", "denserank", "currentdate"),
    }
)
_STRING_FUNCTIONS: Final = ("anonymous", "substring", "trim")
_CONDITIONS: Final = {
    **dict.fromkeys(["and", "or"], ("this", "expression")),
    **dict.fromkeys(["not", "where", "having"], ("this",)),
    "join": ("on",),
}

type _Column = tuple[str, str]  # the alias of the table, and the name


class MySQLTranslator(Translator):
    """Translates MySQL's dialect."""

    def __init__(self, *, only_utf8: bool, keeps_collations: bool = False) -> None:
        super().__init__("mysql", self._rewrite)
        self.sequences: dict[tuple[str, str], Name] = {}
        self.primary_keys: dict[Name, list[str]] = {}  # with the names in the target
        self._only_utf8 = only_utf8
        self.keeps_collations = keeps_collations  # whether all columns have theirs

    def parse(self, sql: str) -> Node:
        """Parses, and hides `CALLS` from sqlglot, whose translation of them differs between its versions."""
        hidden = TOKEN.sub(
            lambda word: _CALL_PREFIX * (word[0].lower() in CALLS and sql.startswith("(", word.end())) + word[0], sql
        )
        tree = super().parse(hidden)
        for call in tree.find_all(exp.Anonymous):
            call.set("this", call.name.removeprefix(_CALL_PREFIX))
        for function in tree.find_all(exp.Func):
            if "start" in function.meta:
                function.meta["written"] = hidden[function.meta["start"] : function.meta["end"] + 1]
        for cast in tree.find_all(exp.Cast):
            if re.fullmatch(r"(?:CHAR )?CHARACTER SET[ =]utf8\w*", cast.to.sql("mysql")):
                cast.set("to", exp.DataType.build("text"))
            elif not isinstance(cast.to, exp.DataType):
                raise UntranslatableError("a change of character set is not translated")
        for select in tree.find_all(exp.Select):
            _flatten_joins(select)
            _sort_groups(select)
        return tree

    def value(self, sql: str, table: Relation, type_name: str = "") -> str:
        """Translates an expression whose result is stored as `type_name`."""
        if type_name.startswith(TEXT_TYPES) and _NOW.fullmatch(sql):
            sql = "date_format(now(), '%Y-%m-%d %T')"
        tree = self.parse(sql).unnest()
        if isinstance(tree, exp.Anonymous) and tree.name.lower() == "nextval" and tree.expressions:
            database, name = tree.expressions[0].text("table"), tree.expressions[0].name
            if sequence := self.sequences.get((database, name)) or self.sequences.get(("", name)):
                return f"nextval({literal(qualified(sequence))})"
        root = exp.Paren(this=tree)
        root.meta["stored as"] = type_name
        return self.expression(root, table)

    def _rewrite(self, node: Node) -> Node:
        self.differences.update(
            find_differences(node, only_utf8=self._only_utf8, keeps_collations=self.keeps_collations)
        )
        if node.key == "select":
            _add_dependent_keys(node, self.primary_keys)
        if node.key in _UNCHANGED:
            return node
        rule = _RULES.get(node.key)
        if rule is None:
            raise UntranslatableError(f"{_construct(node)} is not translated")
        # The result of a string function inherits a case-sensitive collation from any argument.
        exact = node.key in _STRING_FUNCTIONS and any(map(is_exact, node.iter_expressions()))
        if exact:
            _prefer_exact(list(node.iter_expressions()))
        result = rule(node)
        return typed(result, EXACT_TEXT) if exact and is_text(result) else result


def _construct(node: Node) -> str:
    """Names a construct without a rule in MySQL's terms. The node may be a part that sqlglot has added to it."""
    while "written" not in node.meta and node.parent and node.parent.key not in {*_UNCHANGED, *_RULES}:
        node = node.parent
    if name := node.meta.get("written"):
        return f"the function {name.lower()}"
    return str(node.sql("mysql", unsupported_level=ErrorLevel.IGNORE)).strip()[:60]


def _sort_groups(select: Node) -> None:
    """In MariaDB, GROUP BY also sorts, which decides the rows that LIMIT keeps."""
    if (group := select.args.get("group")) and select.args.get("limit") and not select.args.get("order"):
        select.order_by(*(exp.Ordered(this=key.copy(), nulls_first=True) for key in group.expressions), copy=False)


def _flatten_joins(select: Node) -> None:
    """Removes the parentheses that MySQL prints around the left side of each join."""
    source = select.args.get("from_")
    while source:
        first = source.this
        select.set("joins", [*(first.args.get("joins") or ()), *(select.args.get("joins") or ())])
        first.set("joins", None)
        if not isinstance(first, exp.Subquery) or first.alias or not isinstance(first.this, exp.Table | exp.Subquery):
            return
        source.set("this", first.this)


def _convert(operands: list[Node], convert: Callable[[Node], Node]) -> list[Node]:
    return [operand.replace(convert(operand)) for operand in operands]


def _folded(node: Node) -> Node:
    return build("upper(a)", "text", node)


def _make_comparable(operands: list[Node]) -> None:
    operands = _convert(operands, rounded)
    if ignores_case(operands):
        _convert(operands, _folded)
    elif any(map(is_exact, operands)):
        _prefer_exact(operands)
    elif any(has_type(each, _TYPE.DATE) for each in operands):
        _convert([each for each in operands if each.is_string], as_moment)
    elif any(_reads_differently(constant, other) for other in operands[:2] for constant in operands):
        raise UntranslatableError("it compares bits or bytes with a string")
    else:
        _widen(operands)


def _prefer_exact(operands: list[Node]) -> None:
    """Beside a case-sensitive operand, the collation of the others does not apply."""
    _convert([each for each in operands if ignores_case([each]) and each.find(exp.Column)], by_code_point)


def _reads_differently(constant: Node, other: Node) -> bool:
    """MySQL takes the bytes of a string, while the target reads binary digits for bit and escapes for bytea."""
    escapes = has_type(other, _TYPE.VARBINARY) and "\\" in constant.name
    return bool(constant.is_string) and (escapes or has_type(other, _TYPE.BIT))


def _widen(operands: list[Node]) -> list[Node]:
    """Converts booleans to integers and floats to double precision, unless all operands have that one type."""
    for narrow in (_TYPE.BOOLEAN, _TYPE.FLOAT):
        if not all(has_type(each, narrow) for each in operands):
            operands = [each.replace(as_number(each)) if has_type(each, narrow) else each for each in operands]
    return operands


def _comparison(node: Node) -> Node:
    query = node.args.get("query")
    _make_comparable([node.this, *output_columns(query)[0]] if query else list(node.iter_expressions()))
    if is_stored_order(node):
        _convert([each for each in node.iter_expressions() if is_text(each) and each.find(exp.Column)], by_code_point)
    return typed(enclosed(node) if isinstance(node.parent, exp.Predicate) else node, "boolean")


def _like(node: Node) -> Node:
    operands = _convert([node.this, node.expression], as_text)
    if ignores_case(operands):
        return typed(exp.ILike(**node.args), "boolean")
    _prefer_exact(operands)
    return typed(node, "boolean")


def _is(node: Node) -> Node:
    if isinstance(node.expression, exp.Boolean):
        _convert([node.this], as_condition)
    return typed(node, "boolean")


def _conditions(node: Node) -> Node:
    _convert([node.args[key] for key in _CONDITIONS[node.key] if node.args.get(key)], as_condition)
    if node.key == "join" and not any(map(node.args.get, ("on", "using", "method", "side"))):
        node.set("kind", "CROSS")
    return typed(node, "boolean")


def _unify(node: Node, results: list[Node]) -> Node:
    """Gives the possible results of a node a common type."""
    results = [each for each in results if each and not isinstance(each, exp.Null)]
    if any(map(is_text, results)):
        results = _convert(results, as_text)
        if any(map(is_exact, results)):
            _prefer_exact(results)
        return typed(node, EXACT_TEXT if any(map(is_exact, results)) else "text")
    results = _widen(results)
    if any(map(is_float, results)):
        return typed(node, "double precision")
    if any(has_type(each, _TYPE.DECIMAL) for each in results):
        return typed(node, decimal(max(map(scale, results))))
    results.sort(key=lambda each: has_type(each, _TYPE.DATE))  # A timestamp takes precedence over a date.
    node.type = results[0].type if results else None
    return node


def _set_operation(node: Node) -> Node:
    """Records the common type of each column in the first branch, where outer queries look it up."""
    if isinstance(node.parent, exp.SetOperation):
        return node
    for position, results in enumerate(output_columns(node)):
        common = _unify(exp.Null(), results).type
        first = node.selects[position]
        first.type = first.unalias().type = common
    return node


def _if(node: Node) -> Node:
    if node.arg_key == "ifs":
        return node
    _convert([node.this], as_condition)
    return _unify(node, [node.args["true"], node.args.get("false")])


def _case(node: Node) -> Node:
    tests = [branch.this for branch in node.args["ifs"]]
    if node.this:
        _make_comparable([node.this, *tests])
    else:
        _convert(tests, as_condition)
    return _unify(node, [*(branch.args["true"] for branch in node.args["ifs"]), node.args.get("default")])


def _nullif(node: Node) -> Node:
    equal = _comparison(exp.EQ(this=node.this.copy(), expression=node.expression))
    return _if(exp.If(this=equal, true=exp.Null(), false=node.this))


def _greatest_or_least(node: Node) -> Node:
    """In MySQL, greatest and least return NULL if any argument is NULL."""
    operands = list(node.iter_expressions())
    if any(map(is_text, operands)):
        raise UntranslatableError(f"{node.key} of text is not translated")
    missing = exp.or_(*(build("a IS NULL", "boolean", each) for each in operands))
    call = exp.Anonymous(this=node.key, expressions=operands)
    return _if(exp.If(this=typed(missing, "boolean"), true=exp.Null(), false=_unify(call, operands)))


def _min_or_max(node: Node) -> Node:
    if ignores_case([node.this]):
        direction = "DESC" if node.key == "max" else "ASC"
        return build(f"(array_agg(a ORDER BY upper(a) {direction} NULLS LAST))[1]", "text", node.this)
    if is_boolean(node.this):
        _convert([node.this], as_number)
    return _transparent(node)


def _ordered(node: Node) -> Node:
    key, query = sort_key(node), node.parent.parent
    if key.is_int and isinstance(query, exp.GroupConcat):
        raise UntranslatableError("group_concat sorts by a position")
    if is_enum(key):
        raise UntranslatableError("it sorts by an enum or set")
    distinct = isinstance(query, exp.SetOperation) or query.args.get("distinct") or sorts_distinct_values(node.parent)
    if ignores_case([key]) and not distinct:
        node.set("this", _folded(key.copy()))
    return node


def _transparent(node: Node) -> Node:
    """Translates a node that has the type of its operand."""
    if node.key == "alias":
        _convert([node.this], rounded)
        if is_integer(node.this) and (clause := node.find_ancestor(exp.With)) and clause.recursive:
            # Both terms need one type, and arithmetic gives bigint.
            node.set("this", build("CAST(a AS bigint)", "bigint", node.this))
    elif stored := node.meta.get("stored as"):
        if stored == "boolean":
            return as_condition(node.this)
        if stored.startswith(TEXT_TYPES):
            return as_text(node.this)
        return as_number(node.this) if is_boolean(node.this) else node.this
    node.type = node.this.selects[0].type if isinstance(node.this, exp.Select | exp.SetOperation) else node.this.type
    return node


def _column(node: Node) -> Node:
    """Takes the type of a column of a subquery or CTE from its translation, which sqlglot's inference did not see."""
    select = node.parent_select
    for source in select.find_all(exp.Subquery, exp.Table) if select and node.table else ():
        if source.alias == node.table:
            query = next((cte for cte in node.root().find_all(exp.CTE) if cte.alias == source.name), source)
            node.type = next((each.type for each in query.selects if each.alias == node.name), node.type)
            break
    return node


_RULES: Final[dict[str, Callable[[Node], Node]]] = {
    **RULES,
    **dict.fromkeys(COMPARISONS, _comparison),
    **dict.fromkeys(_CONDITIONS, _conditions),
    **dict.fromkeys(["alias", "paren", "subquery", "window", "lag", "lead", "escape"], _transparent),
    **dict.fromkeys(["greatest", "least"], _greatest_or_least),
    **dict.fromkeys(["min", "max"], _min_or_max),
    **dict.fromkeys(["union", "intersect", "except"], _set_operation),
    "case": _case,
    "coalesce": lambda node: _unify(node, list(node.iter_expressions())),
    "column": _column,
    "if": _if,
    "is": _is,
    "like": _like,
    "nullif": _nullif,
    "ordered": _ordered,
}


def _add_dependent_keys(select: Node, primary_keys: Mapping[Name, list[str]]) -> None:
    """Adds the primary key of each table that has one row per group, so the groups stay the same."""
    group, joins = select.args.get("group"), select.args.get("joins")
    if not (group and joins) or any(join.side == "RIGHT" for join in joins):
        return
    keys = {
        table.alias: {(table.alias, column) for column in key}
        for table in (each.this for each in (select.args["from_"], *joins))
        if isinstance(table, exp.Table) and (key := primary_keys.get(Name(table.db or None, table.name)))
    }
    grouped = {(each.table, each.name) for each in group.expressions if isinstance(each, exp.Column)}
    known, dependencies = set(grouped), list(_dependencies(select))
    while found := {b for a, b in dependencies if a in known or keys.get(a[0], {a}) <= known} - known:
        known |= found
    for table, name in sorted(column for key in keys.values() if key <= known for column in key - grouped):
        group.append("expressions", exp.column(name, table))


def _dependencies(select: Node) -> Iterator[tuple[_Column, _Column]]:
    """Yields the pairs of equated columns in which the first determines the second."""
    conditions = [(join.args.get("on"), join.this if join.side else None) for join in select.args["joins"]]
    if where := select.args.get("where"):
        conditions.append((where.this, None))
    while conditions:
        condition, nullable = conditions.pop()  # `nullable` is the right side of a LEFT JOIN.
        if isinstance(condition, exp.Paren) or (isinstance(condition, exp.And) and not nullable):
            conditions += [(each, nullable) for each in condition.iter_expressions()]
        elif isinstance(condition, exp.EQ) and all(each.key == "column" for each in condition.iter_expressions()):
            a, b = ((each.table, each.name) for each in (condition.this, condition.expression))
            yield from ((x, y) for x, y in ((a, b), (b, a)) if not nullable or y[0] == nullable.alias)
