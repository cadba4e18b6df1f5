"""Reads INSERT, UPDATE, DELETE and MERGE."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from exdbsql.schema.syntax import from_items, nodes, operands, operators, queries
from exdbsql.schema.syntax.clauses import Clause, Contents, arranged, read_clauses
from exdbsql.schema.syntax.nodes import Expression
from exdbsql.schema.syntax.reader import STRING, Reader, syntax_error


def _insert(reader: Reader) -> nodes.Insert:
    start = reader.take().start
    reader.accept("into")
    if reader.accept("table"):
        reader.refuse_extra(reader.at - 1, "remove the word TABLE")
    table = from_items.read_table(reader)
    if reader.key == "as":
        table.alias = nodes.Alias(reader.take().start, reader.label(), (), reader.end)
    columns, overriding = _inserted_columns(reader, table)
    source: nodes.Query | None
    if not columns and reader.accept("default", "values"):
        source = None
    elif not columns and reader.accept("set"):
        columns, source = _assigned_row(reader)
    else:
        source = queries.read_values(reader) if reader.key == "value" else queries.read_query(reader)
    conflict = _conflict(reader) if reader.key == "on" else None
    returning = queries.read_targets(reader) if reader.accept("returning") else ()
    return nodes.Insert(
        start,
        table=table,
        columns=columns,
        overriding=overriding,
        source=source,
        conflict=conflict,
        returning=returning,
    )


def _inserted_columns(reader: Reader, table: nodes.TableRef) -> tuple[Sequence[nodes.TargetColumn], str | None]:
    is_query = reader.peek() in ("select", "with", "table", "(") or (reader.peek(), reader.peek(2)) == ("values", "(")
    has_columns = not reader.accept("(", ")") and reader.key == "(" and not is_query
    columns = reader.in_parentheses(_target_column) if has_columns else ()
    for column in columns:
        if column.name == table.parts[-1] and len(column.path) == 1 and isinstance(column.path[0], str):
            column.name, column.path = column.path[0], ()
    if not reader.accept("overriding"):
        return columns, None
    overriding = reader.expect_one_of("system", "user")
    reader.expect("value")
    return columns, overriding


def _assigned_row(reader: Reader) -> tuple[list[nodes.TargetColumn], nodes.Values]:
    """Read ``INSERT INTO t SET a = 1`` as one row of VALUES."""
    start, assignments = reader.start, _assignments(reader)
    row = nodes.Row(start, [one.value for one in assignments], False)
    return [column for one in assignments for column in one.columns], nodes.Values(start, rows=[row])


def _target_column(reader: Reader) -> nodes.TargetColumn:
    start, name = reader.start, reader.string_as_name() if reader.key == STRING else reader.name()
    path: list[nodes.Index | str] = []
    while reader.key in ("[", "."):
        path.append(reader.label() if reader.accept(".") else operands.read_index(reader))
    return nodes.TargetColumn(start, name, path)


def _assignments(reader: Reader) -> list[nodes.Assignment]:
    """Only parts of a column can be assigned more than once."""
    assignments = reader.list_of(_assignment)
    earlier: dict[str, list[tuple[int, nodes.TargetColumn]]] = {}
    for at, assignment in enumerate(assignments):
        for column in assignment.columns:
            same = earlier.setdefault(column.name, [])
            if same and not (column.path and same[0][1].path):
                void = () if column.path else (i for i, _ in same if len(assignments[i].columns) == 1)
                reader.refuse_if_new(
                    column.start,
                    f'multiple assignments to same column "{column.name}"',
                    "combine them into one expression",
                    *((assignments[i].start, assignments[i + 1].start, "") for i in void),
                )
            same.append((at, column))
    return assignments


def _assignment(reader: Reader) -> nodes.Assignment:
    start, is_list = reader.start, reader.key == "("
    columns = reader.in_parentheses(_target_column) if is_list else [_target_column(reader)]
    if not reader.accept("=="):
        reader.expect("=")
    value = operators.read_expression(reader)
    is_list = is_list and (len(columns) > 1 or isinstance(value, (nodes.Row, nodes.Subquery)))
    return nodes.Assignment(start, columns, value, is_list)


def _conflict(reader: Reader) -> nodes.OnConflict:
    start = reader.start
    reader.expect("on", "conflict")
    elements = reader.in_parentheses(_index_element) if reader.key == "(" else ()
    index_where = operators.read_expression(reader) if elements and reader.accept("where") else None
    constraint = reader.name() if not elements and reader.accept("on", "constraint") else None
    reader.expect("do")
    if reader.expect_one_of("nothing", "update") == "nothing":
        return nodes.OnConflict(start, elements, index_where, constraint, (), None)
    reader.expect_if_new("set")
    assignments = _assignments(reader)
    where = operators.read_expression(reader) if reader.accept("where") else None
    return nodes.OnConflict(start, elements, index_where, constraint, assignments, where)


def _index_element(reader: Reader) -> nodes.IndexElement:
    start, value = reader.start, operators.read_expression(reader)
    operator_class = reader.dotted_name()[-1] if reader.is_name() else None
    reader.accept_one_of("asc", "desc")  # The direction of an index does not affect which rows conflict.
    return nodes.IndexElement(start, value, operator_class)


def _where(reader: Reader) -> Expression:
    if reader.accept("current", "of"):
        return nodes.CurrentOf(reader.start, reader.name())
    return operators.read_expression(reader)


def _target_table(reader: Reader) -> nodes.TableRef:
    table = from_items.read_table(reader)
    if reader.key != "set":
        table.alias = from_items.read_alias(reader)
    if table.alias is not None and table.alias.columns:
        raise syntax_error(reader.text, table.alias.start, "the alias of the target table cannot name columns")
    return table


def _contents(reader: Reader, word: str, readers: Mapping[str, Callable[[Reader], Any]]) -> Contents:
    clauses = [Clause(word, reader.at, _target_table(reader))]
    read_clauses(reader, readers, clauses)
    if word == "update" and not any(clause.word == "set" for clause in clauses):
        raise reader.error(expected="SET")
    return arranged(reader, clauses)[0][0]


def _update(reader: Reader) -> nodes.Update:
    start = reader.take().start
    readers = {"set": _assignments, "from": queries.read_from, "where": _where, "returning": queries.read_targets}
    found = _contents(reader, "update", readers)
    return nodes.Update(
        start,
        table=found["update"],
        assignments=found["set"],
        from_=found.get("from", ()),
        where=found.get("where"),
        returning=found.get("returning", ()),
    )


def _delete(reader: Reader) -> nodes.Delete:
    start = reader.take().start
    reader.expect("from")
    found = _contents(
        reader, "delete", {"using": queries.read_from, "where": _where, "returning": queries.read_targets}
    )
    return nodes.Delete(
        start,
        table=found["delete"],
        from_=found.get("using", ()),
        where=found.get("where"),
        returning=found.get("returning", ()),
    )


def _merge(reader: Reader) -> nodes.Merge:
    start = reader.take().start
    reader.expect_if_new("into")
    table = _target_table(reader)
    reader.expect("using")
    source = from_items.read_from_item(reader)
    reader.expect("on")
    on = operators.read_expression(reader)
    whens = [_when(reader, table)]
    while reader.key == "when":
        whens.append(_when(reader, table))
    returning = queries.read_targets(reader) if reader.accept("returning") else ()
    return nodes.Merge(start, table=table, source=source, on=on, whens=whens, returning=returning)


def _when(reader: Reader, table: nodes.TableRef) -> nodes.MergeWhen:
    when = nodes.MergeWhen(reader.start, "matched", None, "nothing")
    reader.expect("when")
    if reader.accept("not"):
        when.match = "not matched"
    reader.expect("matched")
    if when.match != "matched" and reader.accept("by") and reader.expect_one_of("source", "target") == "source":
        when.match = "not matched by source"
    if reader.accept("and"):
        when.condition = operators.read_expression(reader)
    reader.expect("then")
    action = reader.expect_one_of(*(("insert",) if when.match == "not matched" else ("update", "delete")), "do")
    if action == "do":
        reader.expect("nothing")
    elif action == "delete":
        when.action = "delete"
    elif action == "update":
        reader.expect("set")
        when.action, when.assignments = "update", _assignments(reader)
    else:
        when.action = "insert"
        when.columns, when.overriding = _inserted_columns(reader, table)
        if when.columns or not reader.accept("default", "values"):
            reader.expect("values")
            when.values = queries.read_row(reader)
    return when


READERS: Final[dict[str, Callable[[Reader], nodes.Change]]] = {
    "insert": _insert,
    "update": _update,
    "delete": _delete,
    "merge": _merge,
}
