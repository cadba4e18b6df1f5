"""Writes random tables to files, imports them, and compares every value."""

import random
from datetime import date, datetime, timedelta

from exdbsql import DataError
from imported_files import imported

PIECES = [*'"",;|\t\n\\#\' xé😀', "\\N", "NULL", "NaN", "Total", "Source: x", "12", "Ann Lee"]
# Each kind has a generator, and a parser for the text of the stored value.
KINDS = [
    (lambda draw: draw.randint(-(10 ** draw.randint(1, 15)), 1000), int),
    (lambda draw: float(f"{draw.randint(-99999, 99999)}e{draw.randint(-9, 20)}"), float),
    (lambda draw: draw.random() < 0.5, {"true": True, "false": False}.get),
    (lambda draw: date(1901, 1, 1) + timedelta(draw.randrange(70_000)), date.fromisoformat),
    (lambda draw: datetime(1950, 1, 1) + timedelta(milliseconds=draw.randrange(4 * 10**12)), datetime.fromisoformat),
    (lambda draw: f"{draw.randrange(200):03}", str),
    (lambda draw: str(draw.randrange(10**25)), str),
    (lambda draw: ",".join(str(draw.randint(100, 999)) for _ in range(draw.randint(1, 3))), str),
    (lambda draw: ".".join(str(draw.randint(1, 300)) for _ in range(3)), str),
    (lambda draw: draw.choice(["+4930123", "12E3", "NA", "no", "1:30", "4711-1-2", "1 234", "today"]), str),
    *[(lambda draw: "".join(draw.sample([*draw.choices(PIECES, k=3), "w"], 4)), str)] * 4,
]


def random_table(seed):
    """Returns the names, the rows and the parser of each column. No row is blank."""
    draw = random.Random(seed)
    kinds = draw.choices(KINDS, k=draw.randint(1, 5))
    rows = []
    for _ in range(draw.choice([1, 2, 5, 30])):
        kept = draw.randrange(len(kinds))
        rows.append([make(draw) if at == kept or draw.random() < 0.8 else None for at, (make, _) in enumerate(kinds)])
    return ["first", "second", "third", "fourth", "fifth"][: len(kinds)], rows, [parse for _, parse in kinds]


def is_exact(found, names, rows, parsers):
    if found.columns != names:
        return False
    return [[text and parse(text) for text, parse in zip(row, parsers, strict=True)] for row in found.rows] == rows


def check_round_trips(path, write, seeds):
    """A table arrives unchanged, or a note or an error names an option. At least nine in ten arrive unchanged."""
    exact = 0
    for seed in seeds:
        names, rows, parsers = random_table(seed)
        write(path, names, rows)
        try:
            found = imported(path)
        except DataError as error:
            assert "--" in (error.hint or ""), (seed, error)
            continue
        if is_exact(found, names, rows, parsers):
            exact += 1
        else:
            changes = [note for note in found.notes.splitlines() if "the column is text" not in note]
            assert any("--" in note for note in changes), (seed, rows, found)
    assert exact >= 0.9 * len(seeds)
