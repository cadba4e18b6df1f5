"""Sets the sequences after the rows are loaded."""

from collections.abc import Iterator, Sequence

from exdbsql.shell.importing.loading.data_only import match_name, match_table
from exdbsql.shell.importing.loading.target import Target
from exdbsql.shell.importing.steps import Definition, Name, Plan
from exdbsql.shell.importing.translation.names import literal, qualified, quote


def positions(plan: Plan) -> Iterator[Definition]:
    """Yields the statements that give new sequences the positions of the source."""
    for (name, column), value in plan.next_values.items():
        sql = f"SELECT setval({_sequence_of(name, column)}, {value}, false)"
        yield Definition(f"sequence of {qualified(name)}.{quote(column)}", sql)
    for sequence, (value, is_called) in plan.positions.items():
        yield Definition(f"sequence {sequence}", f"SELECT setval({literal(sequence)}, {value}, {is_called})")


def advance_sequences(target: Target, plan: Plan, names: Sequence[Name]) -> None:
    """Moves existing sequences past the source's positions and the loaded values."""
    for sequence, (value, is_called) in plan.positions.items():
        _advance(target, sequence, str(value), str(value), is_called=is_called)
    for (table, column), value in plan.next_values.items():
        name = match_table(target, table)
        if sequence := target.value(f"SELECT {_sequence_of(name, match_name(column, target.column_types(name)))}"):
            _advance(target, sequence, str(value), str(value), is_called=False)
    for name in names:
        for column, kind in target.column_types(name).items():
            is_integer = kind in ("smallint", "integer", "bigint")
            if is_integer and (sequence := target.value(f"SELECT {_sequence_of(name, column)}")):
                low, high = (f"(SELECT {end}({quote(column)}) FROM {qualified(name)})" for end in ("min", "max"))
                _advance(target, sequence, low, high, is_called=True)


def _advance(target: Target, sequence: str, low: str, high: str, *, is_called: bool) -> None:
    """Never moves a sequence back, because a rollback does not undo setval()."""
    found = target.query(f"SELECT seqincrement < 0 FROM pg_sequence WHERE seqrelid = to_regclass({literal(sequence)})")
    value, beyond = (low, "<") if found and found[0][0] else (high, ">")
    condition = f"{value} {beyond}{'=' if is_called else ''} last_value"
    sql = f"SELECT setval({literal(sequence)}, {value}, {is_called}) FROM {sequence} WHERE {condition}"
    target.define(Definition(f"position of sequence {sequence}", sql))


def _sequence_of(name: Name, column: str) -> str:
    return f"pg_get_serial_sequence({literal(qualified(name))}, {literal(column)})"
