"""Sets the sequences after the rows are loaded."""

from collections.abc import Iterator, Sequence

from exdbsql.shell.importing.loading.data_only import match_name, match_table
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.steps import Definition, Name, Plan, Table, Writes
from exdbsql.shell.importing.translation.names import literal, qualified, quote


def positions(plan: Plan) -> Iterator[Definition]:
    """Yields the statements that give new sequences the positions of the source."""
    for (name, column), value in plan.next_values.items():
        sql = f"SELECT setval({_sequence_of(name, column)}, {value}, false)"
        yield Definition(f"sequence of {qualified(name)}.{quote(column)}", sql)
    for sequence, (value, is_called) in plan.positions.items():
        yield Definition(f"sequence {sequence}", f"SELECT setval({literal(sequence)}, {value}, {is_called})")


def advance_sequences(target: Target, plan: Plan, steps: Sequence[Table | Writes]) -> None:
    """Moves existing sequences past the source's positions and the loaded values.

    No sequence moves back, because a rollback does not undo setval().
    """
    for sequence, (value, is_called) in plan.positions.items():
        _pass_position(target, sequence, value, is_called=is_called)
    for (table, column), value in plan.next_values.items():
        name = match_table(target, table)
        if sequence := target.value(f"SELECT {_sequence_of(name, match_name(column, target.column_types(name)))}"):
            _pass_position(target, sequence, value, is_called=False)
    for name, column in dict.fromkeys(_loaded_integers(target, steps)):
        if sequence := target.value(f"SELECT {_sequence_of(name, column)}"):
            _pass_rows(target, sequence, name, column)


def _loaded_integers(target: Target, steps: Sequence[Table | Writes]) -> Iterator[tuple[Name, str]]:
    for step in steps:
        if step.name is not None:
            for column, kind in target.column_types(step.name).items():
                if kind in ("smallint", "integer", "bigint") and (isinstance(step, Writes) or column in step.columns):
                    yield step.name, column


def _pass_position(target: Target, sequence: str, value: int, *, is_called: bool) -> None:
    beyond = ("<" if _descends(target, sequence) else ">") + ("=" if is_called else "")
    _set(target, sequence, f"{value}, {is_called}", f"{value} {beyond} last_value")


def _pass_rows(target: Target, sequence: str, name: Name, column: str) -> None:
    """Also sets a used sequence that seems to be ahead, because nodes can hold lower values in blocks or ranges."""
    end, further, reaches = ("min", "least", "<=") if _descends(target, sequence) else ("max", "greatest", ">=")
    value = target.value(f"SELECT {end}({quote(column)}) FROM {qualified(name)}")
    if value is not None:
        # With ranges, last_value is the end of the last range, so setting it would waste the ranges of all nodes.
        current = f"nextval({literal(sequence)})" if target.is_node_local(name) else "last_value"
        _set(target, sequence, f"{further}({value}, {current})", f"is_called OR {value} {reaches} last_value")


def _descends(target: Target, sequence: str) -> bool:
    where = f"seqrelid = to_regclass({literal(sequence)}) AND seqincrement < 0"
    return bool(target.query(f"SELECT 1 FROM pg_sequence WHERE {where}"))


def _set(target: Target, sequence: str, arguments: str, condition: str) -> None:
    sql = f"SELECT setval({literal(sequence)}, {arguments}) FROM {sequence} WHERE {condition}"
    target.define(Definition(f"position of sequence {sequence}", sql))


def _sequence_of(name: Name, column: str) -> str:
    return f"pg_get_serial_sequence({literal(qualified(name))}, {literal(column)})"
