"""The keys, types and errors of imported JSON files."""

import json
import re

import pytest

from exdbsql import DataError
from exdbsql.shell.importing.files import text_file
from imported_files import imported, peak_bytes_until_error


@pytest.fixture
def load(tmp_path):
    def run(text, **options):
        (tmp_path / "a.json").write_bytes(text.encode(errors="surrogateescape"))
        return imported(tmp_path / "a.json", **options)

    return run


@pytest.mark.parametrize(
    ("values", "sql_type", "stored"),
    [
        (["1", "null"], "bigint", ["1", None]),
        (["0.10", "123456789012345678901234567890"], "numeric", None),
        (["true", "false"], "boolean", None),
        (['"1"', '"2"'], "text", ["1", "2"]),
        (['"null"', '""', r'"\t\"\\N\ud83d\ude00"'], "text", ["null", "", '\t"\\N😀']),
        (['"2024-01-02"', "null"], "date", ["2024-01-02", None]),
        (['"2024-01-02"', '""'], "text", ["2024-01-02", ""]),
        (['{"a": [0.12345678901234567890, "\\n"]}', "[]"], "jsonb", None),
        (["1", '"1"'], "jsonb", None),
    ],
)
def test_a_key_keeps_its_values(load, values, sql_type, stored):
    found = load("".join(f'{{"v": {value} }}\n' for value in values))
    assert (found.types, [value for (value,) in found.rows]) == ([sql_type], stored or values)


def test_constants_from_python(load):
    text = '{"a": NaN, "b": NaN, "c": [NaN, "NaN"], "d": NaN}\n{"a": -Infinity, "b": "NaN", "d": 1}\n'
    found = load(text)
    assert found.types == ["numeric", "text", "jsonb", "numeric"]
    assert found.rows == [("NaN", None, '["NaN", "NaN"]', "NaN"), ("-Infinity", "NaN", None, "1")]
    assert re.findall('column "(.)": NaN is read', found.notes) == ["b", "c"]
    assert load(text, null="NaN").types[3] == "bigint"


@pytest.mark.parametrize("block_size", [1, 7, 1 << 17])
def test_a_wrapping_object(load, monkeypatch, block_size):
    monkeypatch.setattr(text_file, "BLOCK_SIZE", block_size)
    text = json.dumps({"count": 1234.5e30, "result": {"rows": [{"a": 1}, {"a": 2}]}, "box": [1.25, {}]}, indent=1)
    found = load(text)
    assert found.rows == [("1",), ("2",)]
    assert 'skipped "count", "box"' in found.notes
    assert load(text, sheet="result.rows")[2:] == (found.rows, "")
    assert load(text, format="jsonl").columns == load(text * 2).columns == ["count", "result", "box"]


def test_each_wrapped_array_is_a_table(load):
    text = '{"x": [{"a": 1}], "y": [{"b": 2}]}'
    with pytest.raises(DataError, match="the file has 2"):
        load(text)
    assert load(text, sheet="y").rows == [("2",)]


def test_keys_vary(load):
    found = load('{"a": 1}\r\n\r\n{"A": true, "a": "x"}\r\n{}')
    assert (found.columns, found.rows) == (["a", "a_2"], [("1", None), ('"x"', "true"), (None, None)])
    assert 'line 3, column "a": the column is jsonb' in found.notes


@pytest.mark.parametrize("indent", [None, 2])
def test_an_array_survives_any_block_boundary(load, monkeypatch, indent):
    monkeypatch.setattr(text_file, "BLOCK_SIZE", 7)
    rows = [{"a": -number - 0.5, "b": '😀]"' * number} for number in range(20)]
    assert load(json.dumps(rows, indent=indent)).rows == [(str(row["a"]), row["b"]) for row in rows]


def test_a_nested_object_keeps_the_last_value_of_a_key_as_jsonb_does(load):
    assert "repeats a key" in load('{"a": {"b": 1, "b": 2}}').notes
    assert load(r'{"a": {"a": 1, "a": 2}, "b": "\u002c"}').rows == [('{"a": 2}', ",")]


def test_the_null_marker_matches_with_any_escapes(load):
    text = r'{"a": "é/a", "b": "\u00e9\/a", "c": "\u00E9/a", "d": "é/A", "e": "é/ab"}'
    assert load(text, null="é/a").rows == [(None, None, None, "é/A", "é/ab")]


def test_a_missing_comma_does_not_fill_the_memory(tmp_path):
    (path := tmp_path / "a.json").write_text('[{"a": 1 "b": 2}' + ',\n{"a": 1}' * 500_000 + "]")
    assert peak_bytes_until_error(path, "line 1: invalid JSON") < path.stat().st_size / 2


def test_existing_types_decide(load):
    text = '{"a": "x", "b": ["y,z", null], "c": 2.0, "d": "1,5", "e": "NA"}'
    found = load(text, existing="a jsonb, b text[], c int, d numeric, e int", null="NA")
    assert found.rows == [('"x"', '{"y,z",NULL}', "2", "1.5", None)]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('{"a": 1}\n\n{"a": }\n', "line 3: invalid JSON"),
        ('{"a": 1}\n{"a": NaNa}\n', "line 2: invalid JSON"),
        ('{"a": 1}\n{"a": "\\ud800 and more"}\n', "line 2: invalid JSON"),
        ('{"a": "\\ud83d\\ude00 \\ud83e"}', "ud83e is only half of a surrogate pair"),
        ('{"a": "é"}\n{"a": "\udcff"}\n', "line 2, character 8: invalid byte 0xff"),
        ('[\n{"a": 1},\n2]', "line 3: a row must be a JSON object"),
        ('[\n{"a": 1}', 'line 2: invalid JSON: expected ","'),
        ('{"a": 1}\n\n{"a": 1, "b": 2, "\\u0061": 3}\n', 'a.json, line 3, column "a": the object has this key 2 times'),
        ('[{"\\u002C": 1},\n{"a": 1,\n"a": 2}]', 'line 2, column "a": the object has this key'),
        ("[]", "the file is empty"),
    ],
)
def test_an_error_names_its_line(load, text, message):
    with pytest.raises(DataError, match=message):
        load(text)


def test_arrays_whose_tables_would_share_a_name_stay_in_one_row(tmp_path):
    (tmp_path / "a.json").write_text('{"a_b": {"c": [{"x": 1}]}, "a": {"b_c": [{"x": 2}]}}')
    assert imported(tmp_path / "a.json").rows == [('{"c": [{"x": 1}]}', '{"b_c": [{"x": 2}]}')]
