"""Random tables from the writers of the standard library and openpyxl. tests/integrations has further writers."""

import csv
import json
from functools import partial

import openpyxl
import pytest

from random_tables import check_round_trips


def write_csv(path, names, rows, encoding="utf-8", **dialect):
    with path.open("w", encoding=encoding, newline="") as file:
        csv.writer(file, **dialect).writerows([names, *rows])


def write_json(path, names, rows):
    records = [dict(zip(names, row, strict=True)) for row in rows]
    values, indent = (records, None) if path.suffix == ".jsonl" else ([{"rows": records}], 1)
    path.write_text("\n".join(json.dumps(value, default=str, indent=indent) for value in values))


def write_workbook(path, names, rows):
    book = openpyxl.Workbook()
    for row in (names, *rows):
        book.active.append(row)
    book.save(path)


WRITERS = {
    "commas.csv": write_csv,
    "semicolons.csv": partial(write_csv, delimiter=";", encoding="utf-8-sig"),
    "tabs.tsv": partial(write_csv, delimiter="\t", encoding="utf-16"),
    "lines.jsonl": write_json,
    "wrapped.json": write_json,
    "book.xlsx": write_workbook,
}


@pytest.mark.parametrize(
    "seeds",
    [range(25), pytest.param(range(25, 1000), marks=[pytest.mark.soak, pytest.mark.timeout(600)])],
    ids=["few", "many"],
)
@pytest.mark.parametrize("name", WRITERS)
def test_random_tables_keep_their_values(tmp_path, name, seeds):
    check_round_trips(tmp_path / name, WRITERS[name], seeds)
