"""A row of any layout reads as if each projection since had converted it."""

from random import Random

import pytest

from exdbsql.api import load_dictionary
from exdbsql.engine.database import Database
from exdbsql.engine.mvcc.base.projection import Projection
from exdbsql.engine.mvcc.encoding.layouts import Layouts


@pytest.mark.parametrize("seed", range(4))
def test_rows_and_the_stored_form_follow_all_projections(seed):
    random = Random(seed)
    schema = ";".join(f"CREATE TABLE t{n} ({', '.join(f'c{at} int' for at in range(n))})" for n in range(1, 6))
    tables = Database(load_dictionary(schema)).tables
    width, layouts, written = 3, Layouts(tables["t3"]), []
    for step in range(40):
        row = tuple(random.sample(range(1000), width))
        written.append((row, layouts.encode([step], [row])[0], Projection(width + 1, range(width), [None] * width)))
        positions = random.choices([None, *range(width)], k=random.randint(1, 5))
        change = Projection(width, positions, [random.randrange(1000) if at is None else None for at in positions])
        width, table = len(positions), tables[f"t{len(positions)}"]
        layouts.projected(table, change)  # as by DDL that is rolled back
        layouts = layouts.projected(table, change)
        written = [(change.convert(row), data, total.then(change)) for row, data, total in written]
        if random.random() < 0.2:
            layouts = Layouts.from_wire(table, layouts.to_wire())
        for key, ((row, data, total), wire) in enumerate(zip(written, layouts.to_wire()[:-1], strict=True)):
            assert layouts.decode(data) == (key, row)
            assert wire[1:] == [total.width, total.positions, total.constants]
