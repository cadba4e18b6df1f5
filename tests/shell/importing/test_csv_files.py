"""The layout, encoding and types of imported CSV files, and folders of files."""

import csv
import gzip
import io
import random
import re

import pytest
from click.testing import CliRunner

from exdbsql import DataError
from exdbsql.shell.cli import main
from exdbsql.shell.importing.files import text_file
from exdbsql.shell.importing.files.source import open_source
from exdbsql.shell.importing.steps import Options
from imported_files import imported, peak_bytes_until_error

TIMESTAMP = "timestamp without time zone"


@pytest.fixture
def load(tmp_path):
    def run(data, name="a.csv", **options):
        (tmp_path / name).write_bytes(data.encode() if isinstance(data, str) else data)
        return imported(tmp_path / name, **options)

    return run


def column(values):
    return "id;v\n" + "".join(f"1;{value}\n" for value in values.split("|"))


@pytest.mark.parametrize(
    ("values", "sql_type", "stored"),
    [
        ("1|-2|0|1234567890123456789", "bigint", None),
        ("1|9223372036854775808", "numeric", None),
        ("0.10|12345678901234567890.123456789", "numeric", None),
        ("1e-05|2", "numeric", "0.00001|2"),
        ("1,50|1.234,5|1.000", "numeric", "1.50|1234.5|1000"),
        ("1,234|1,234.5", "numeric", "1234|1234.5"),
        ("1\u202f234,5", "numeric", "1234.5"),
        ("1\u202f234", "numeric", "1234"),
        ("\u22121,5", "numeric", "-1.5"),
        ("4 Mar 2024 10:30", TIMESTAMP, "2024-03-04 10:30:00"),
        ("TRUE|false", "boolean", "true|false"),
        ("WAHR|FALSCH", "boolean", "true|false"),
        ("2024-02-29|2000-02-29|0001-12-31", "date", None),
        ("01.02.2024|13.02.24", "date", "2024-02-01|2024-02-13"),
        ("1/2/2024|2/13/99", "date", "2024-01-02|1999-02-13"),
        ("4-Mar-2024|March 5, 2024", "date", "2024-03-04|2024-03-05"),
        ("2024-01-02|2024-01-02T03:04:05.5", TIMESTAMP, "2024-01-02 00:00:00|2024-01-02 03:04:05.5"),
        ("1/13/2024 1:05 PM", TIMESTAMP, "2024-01-13 13:05:00"),
        ("2024-01-02 03:04+02:00", "timestamp with time zone", "2024-01-02 01:04:00+00"),
        ("09:30|12:00:01 AM", "time without time zone", "09:30:00|00:00:01"),
        ("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "uuid", None),
        *((values, "text", None) for values in ("1|007", "+4930123", "12E3", "1|NA", "١٢", "NO", "1.2.10", "\\N|\\.")),
        *((values, "text", None) for values in ("192.168.100.200", "1900-02-29", "01:02:03.123456789", "1.5|1,5")),
        ("2024-01-02 03:04Z|2024-01-02 03:04", "text", None),
    ],
)
def test_a_column_keeps_its_values(load, values, sql_type, stored):
    found = load(column(values))
    assert (found.types[1], "|".join(value for _, value in found.rows)) == (sql_type, stored or values)


@pytest.mark.parametrize(
    "data",
    [
        "a,b\n1,é\n2,y",
        "A\tB\r\n1\té\r\n2\ty\r\n",
        "a|b\r1|é\r2|y\r",
        "sep=:\na:b\n1:é\n2:y\n",
        '"a", "b"\n1, "é"\n2, y\n',
        "Report;\n;\na;b\n1;é\n2;y\n;\n;\n",
        "Report\na,b\n1,é\n\n2,y\n\n",
        "a,b,,\n1,é,,\n2,y\n",
        "a,b\n1,é,\n2,y,\n",
        *("a,b\n1,é\n2,y\n".encode(name) for name in ("utf-8-sig", "utf-16")),
        "\ufeffa,b\n1,é\n2,y\n".encode("utf-16-be"),
        pytest.param(gzip.compress("a,b\n1,é\n2,y\n".encode()), id="gzip"),
    ],
)
def test_layouts_give_the_same_table(load, data):
    assert load(data)[:3] == (["a", "b"], ["bigint", "text"], [("1", "é"), ("2", "y")])


@pytest.mark.parametrize(
    ("encoding", "text"),
    [
        ("cp1252", "Größe 5 € à Besançon"),
        ("cp1250", "Zażółć gęślą jaźń, właśnie że książka była dłuższa"),
        ("latin1", "é\x80"),
        ("utf-16-be", "é"),
        ("utf-32", "é"),
        ("cp932", "東京都の天気は晴れです。これは日本語の文章です"),
    ],
)
def test_another_encoding_must_be_named(load, encoding, text):
    data = column(text).encode(encoding)
    with pytest.raises(DataError, match="invalid byte") as caught:
        load(data)
    assert "--encoding" in caught.value.hint
    found = load(data, encoding=encoding)
    assert (found.rows, found.notes) == ([("1", text)], "")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_byte_order_mark_overrides_the_named_encoding(load, encoding):
    assert load(column("é").encode(encoding), encoding="cp1252").rows == [("1", "é")]


@pytest.mark.parametrize(
    ("data", "options", "message"),
    [
        ('a,b\n"x\r\ny",1\n\n2\n', {}, 'line 5, column "b": expected 2 fields, found 1'),
        ("a,b\n1,2\n1,2,3\n", {}, "line 3, column 3: expected 2"),
        ("a;b\n1;2\n1;2;3\n", {}, "line 3, column 3: expected 2"),
        ('a,b\n"x\ny","z\n1,2\n', {}, "line 3, column 2: the quote is never closed"),
        ('a,b\n1,"z\n2,"y"\n', {}, "line 2, column 2: the quote is not closed"),
        (b"a,b\n1,\xc3\xa9\n2,\xff\n", {}, "line 3, column 2: invalid byte 0xff.*--encoding"),
        ("a,b\n1,\0\n", {}, "line 2, column 2: invalid byte 0x00"),
        (column("01/02/2024"), {}, 'line 2, column "v".*ambiguous.*--date-order'),
        (column("01/02/2024|13/02/2024"), {"date_order": "mdy"}, 'line 3, column "v".*order mdy'),
        (column("5|1,234"), {}, 'line 3, column "v".*"1,234".*--decimal'),
        (column("1.234"), {}, "--decimal"),
        (column("+5|+1.000"), {"existing": "id int, v int"}, 'line 3, column "v".*thousands.*--decimal'),
        ("a,b\n1,2\nNA\n3,4\n", {"null": "NA"}, 'line 3, column "b": expected 2 fields'),
        (column("1,5"), {"decimal": "."}, 'line 2, column "v"'),
        (column("1"), {"types": {"w": "text"}}, '"w", which does not exist'),
        (column("1"), {"encoding": "x"}, '"x" does not exist'),
        ('a\tb\n1\t"x\n2\ty\n3\tz"\n', {}, "line 2: .*one field or several rows.*--quotes"),
        ("a,b,c\n1,2,3\n4,5\n", {}, "line 3.*found 2.*--pad-rows"),
        ("a,b,c\nAnn Lee,2,3\nBob Ray,5\n", {}, "line 3.*found 2"),
        ("a,b\nx,y,z\nu,v,w\n", {}, "line 2.*found 3"),
        ('"Title\na,b\n1,2\n1,2,3\n', {"skip_lines": 1}, "line 4, column 3"),
        ("a\nx\nGenève\n".encode("cp1252"), {}, "line 3, column 1: invalid byte 0xe8.*--encoding cp1252 for Excel"),
        ('{"a": 1}'.encode("utf-16-le"), {"name": "a.json"}, "line 1: invalid byte 0x00.*utf-16-le"),
        ("a\nx\n".encode("utf-16-be"), {"encoding": "utf-16"}, "no byte order mark.*utf-16-be"),
        ("a\nx,\ny\nz\n", {}, "line 2.*found 2"),
        ("\n", {}, "the file is empty"),
        ("a\n1\n", {"skip_lines": 9}, "no rows after the 9 skipped lines"),
        (b"\x1f\x8b\x08", {}, "cannot read the file"),
        (b"PK\x03\x04", {"name": "a.xlsx"}, "workbook.*as CSV"),
    ],
)
def test_an_error_names_its_place_and_cause(load, data, options, message):
    with pytest.raises(DataError) as caught:
        load(data, **options)
    assert re.search(message, f"{caught.value.message} {caught.value.hint}")


@pytest.mark.parametrize(
    ("value", "options", "stored"),
    [
        ("01/02/03", {"date_order": "dmy"}, "2003-02-01"),
        ("01/02/03", {"date_order": "ymd"}, "2001-02-03"),
        ("1,234", {"decimal": ","}, "1.234"),
        ("1,234", {"decimal": "."}, "1234"),
        ("1,234", {"types": {"t.v": "text"}}, "1,234"),
        ("NA", {"null": "NA"}, None),
        ('"NA"', {"null": "NA"}, "NA"),
        ("\\N", {"null": "\\N"}, None),
        ("01/02/2024", {"existing": "id int, v text"}, "01/02/2024"),
        ("1,5", {"existing": "id int, v float8"}, "1.5"),
        ("007", {"existing": "id int, v int"}, "7"),
        ("7.0", {"existing": "id int, v int"}, "7"),
    ],
)
def test_options_and_existing_types_decide(load, value, options, stored):
    assert load(column(value), **options).rows == [("1", stored)]


@pytest.mark.parametrize(
    "data",
    [
        (
            b'Orders 2024,,,,,\n,,,,,\nName,Zip,Price,Day,At,Paid\n"M\xc3\xbcller; ""Jo"",\nK\xc3\xb6ln",01234,"1,234.50",'
            b"3/14/24,17:05,TRUE\nZo\xc3\xab,98765,-0.25,1/2/24,09:30,FALSE\n"
        ),
        (
            b'Orders 2024;;;;;\n;;;;;\nName;Zip;Price;Day;At;Paid\n"M\xfcller; ""Jo"",\nK\xf6ln";01234;1.234,50;'
            b"14.03.24;17:05;WAHR\nZo\xeb;98765;-0,25;02.01.24;09:30;FALSCH\n"
        ),
    ],
    ids=["en_US", "de_DE"],
)
def test_a_sheet_as_libreoffice_saved_it(load, data):
    assert load(data, encoding="cp1252" if b"WAHR" in data else None).rows == [
        ('Müller; "Jo",\nKöln', "01234", "1234.50", "2024-03-14", "17:05:00", "true"),
        ("Zoë", "98765", "-0.25", "2024-01-02", "09:30:00", "false"),
    ]


def test_other_columns_settle_an_ambiguous_one(load):
    found = load("a;b;c;d\n1,234;1,5;01.02.2024;13.02.2024\n")
    assert found.rows == [("1.234", "1.5", "2024-02-01", "2024-02-13")]
    assert '"01.02.2024" is read as 2024-02-01' in found.notes


def test_a_quoted_empty_field_is_null_only_in_a_typed_column(load):
    assert load('a,b\n"",""\n,\n1,x\n').rows == [(None, ""), (None, None), ("1", "x")]


def test_rows_of_empty_fields_are_not_skipped_with_blank_lines(load):
    assert load('a,b\n"",""\n,""\n\nx,y\n').rows == [("", ""), (None, ""), ("x", "y")]
    assert load("a,b\nNA,\n,\n\nx,y\n", null="NA").rows == [(None, ""), ("", ""), ("x", "y")]


@pytest.mark.parametrize(("end", "problem"), [("", "never closed"), ('3,"z"\n', "not closed at the end")])
def test_a_stray_quote_does_not_fill_the_memory(tmp_path, monkeypatch, end, problem):
    monkeypatch.setattr(text_file, "BLOCK_SIZE", 4096)
    (path := tmp_path / "a.csv").write_text('a,b\n1,"x\n' + "2,y\n" * 500_000 + end)
    assert peak_bytes_until_error(path, f"line 2, column 2: the quote is {problem}") < path.stat().st_size / 2


def test_a_header_that_could_be_data_is_reported(load):
    assert 'read as column names despite "1"' in load("1,unknown\n2,30\n").notes
    assert load("1,unknown\n2,30\n", header=True).notes == ""


@pytest.mark.parametrize(
    ("sql_type", "stored", "lost"),
    [
        ("date", "2024-01-02", ["time of day"]),
        ("timestamp(3)", "2024-01-02 03:04:00", ["UTC offset"]),
        ("time", "03:04:00", ["date", "UTC offset"]),
        ("timestamptz", "2024-01-02 01:04:00+00", []),
    ],
)
def test_the_part_that_an_existing_column_discards_is_reported(load, sql_type, stored, lost):
    found = load(column("2024-01-02 03:04+02"), existing=f"id int, v {sql_type}")
    parts = re.findall('column "v" of table "t": the (.*) is discarded', found.notes)
    assert (found.rows, parts) == ([("1", stored)], lost)


def test_notes_follow_the_types_of_an_existing_table(load):
    assert load("a,b\n1.234,x\n", existing="a text, b text").notes == ""
    assert "read as the decimal mark" in load("a,b\n1.234,x\n007,y\n", existing="a numeric, b text").notes


def test_the_last_row_decides_the_type(load, monkeypatch):
    monkeypatch.setattr(text_file, "BLOCK_SIZE", 64)
    found = load("a,b\n" + "1,2\n" * 300 + "NA,2.5\n")
    assert found.types == ["text", "numeric"]
    assert 'line 302, column "a": the column is text, not bigint, because of "NA"' in found.notes


def test_a_point_that_could_group_thousands_is_reported(load):
    found = load("a\tb\n1.234\tx\n")
    assert found.rows == [("1.234", "x")]
    assert '"1.234" is read as the decimal mark' in found.notes


@pytest.mark.parametrize(("kind", "value"), [("text[]", "[0:1]={a,b}"), ("inet", "::1"), ("int4range", "[1,3)")])
def test_a_quoted_empty_field_is_null_in_a_type_that_is_never_inferred(tmp_path, kind, value):
    (path := tmp_path / "a.csv").write_text(f'"a","b"\n"1","{value}"\n"2",""\n3, \n')
    folder, runner = str(tmp_path / "data"), CliRunner()
    assert runner.invoke(main, ["import", str(path), folder, "--type", f"b={kind}"]).exit_code == 0
    result = runner.invoke(main, ["shell", folder, "-Atc", "SELECT a, b FROM a WHERE b IS NOT NULL"])
    assert result.output == f"1|{value}\n"


def test_the_command_names_the_physical_line_of_a_refused_value(tmp_path):
    (path := tmp_path / "a.csv").write_text('a,b\n"x\ny",1\n\nz,q\n')
    result = CliRunner().invoke(main, ["import", str(path), str(tmp_path / "data"), "--type", "b=int"])
    assert result.exit_code == 1
    assert re.search(r'a.csv, line 5, column "?b', result.output)


TABLE = "a,b,c\n1,x,2\n3,y,4\n"


@pytest.mark.parametrize("delimiter", ",;\t")
@pytest.mark.parametrize(
    ("above", "below"),
    [
        ("Account,Main\nFrom,2024-01-01\n\n", ""),
        ("Account,Main,\nFrom,2024-01-01,\n,,\n", ",,\nClosing balance,6,\n"),
        ('"Source","Office",\n\n"Updated","2024-01-01",\n\n', ""),
        ('"Best" shops\n', "\nSource: office\nAll rights reserved, 2024\n"),
        ('# one,"two\n#\n# three\n', "# end\n"),
        ("# one, two, three\n", "(2 rows)\n"),
        pytest.param("## key=value\n" * 20_000, "", id="long"),
        ("", "Total,,6\n"),
        ("", "\nSource: office, Bern, 2024\n"),
        ("Stock,,\nas,counted,\nby,us,\n", ""),
        ("Title\n" * 9, "Made by the office\n" * 9),
    ],
)
def test_lines_around_the_table_are_skipped_and_named(load, above, below, delimiter):
    data = (above + TABLE + below).replace(",", delimiter)
    found = load(data)
    assert found[:3] == load(TABLE)[:3]
    assert ("--skip-lines" in found.notes, "--skip-footer" in found.notes) == (bool(above), bool(below))
    footer = sum(bool(line.strip(",")) for line in below.splitlines())
    assert load(data, skip_lines=above.count("\n"), skip_footer=footer) == load(TABLE)


@pytest.mark.parametrize(
    ("data", "options", "rows", "note"),
    [
        ('a,b\n1,"101,102"\n2,"201,202,203"\n', {}, "1|101,102 2|201,202,203", "a list or a number"),
        ('a,b\n1.5,"101,102"\n', {}, "1.5|101,102", "a list or a number"),
        ("a;b\n1;1.200.300\n", {}, "1|1.200.300", "a list or a number"),
        ('a,b\n1,"1,200,000"\n', {}, "1|1200000", ""),
        ("a;b\nWAHR;0,125\n", {}, "true|0.125", ""),
        ("Country,Capital\nItaly,Rome\n", {}, "Italy|Rome", ""),
        ("Pet,Home\n" + "Cat,Rome\n" * 11, {}, " ".join(["Cat|Rome"] * 11), ""),
        ('a,b\n1,"1,200,300"\n', {"decimal": "."}, "1|1200300", ""),
        ('a,b\n1,"1,200,300"\n', {"existing": "a int, b int"}, "1|1200300", "is read as 1200300"),
        ("a;b\n1,5;101,102\n", {}, "1.5|101.102", "is read as 101.102"),
        ("a,b\n1,faux\n", {}, "1|false", "read as a boolean"),
        ("a,b\n1,4711-1-2\n", {}, "1|4711-1-2", ""),
        ("a\n13/01/2024\n14/01/55\n", {}, "2024-01-13 2055-01-14", '"14/01/55" is read as'),
        ('a\tb\n1\t"x\n2\ty"\n', {"quotes": "none"}, '1|"x 2|y"', ""),
        ('a\tb\n1\t"x\n2\ty"\n', {"quotes": "double"}, "1|x\n2\ty", ""),
        ('a,b\n1,"x\n2,y"\n', {}, "1|x\n2,y", "resemble rows"),
        ('a,b\n1,"x\nBonn, DE"\n', {}, "1|x\nBonn, DE", ""),
        ('a\tb\n1\t"x"y\n2\t"z\n', {}, '1|"x"y 2|"z', "quotes are read as text"),
        ('a\tb\n1\t"x"\n', {}, "1|x", "quotes around fields are removed"),
        ('Title\na;b\n1;"x;y"\n2;"Da"Gino\n', {}, '1|x;y 2|"Da"Gino', "keeps its quotes"),
        ('a,b\n1,"\\"x\\",\\\\"\n', {}, '1|"x",\\', "read as an escape"),
        ('a,b\n1,"C:\\"\n', {}, "1|C:\\", ""),
        ("a@x.example\nb@x.example\n", {}, "a@x.example b@x.example", "read as data"),
        ("007,x\n008,y\n", {}, "007|x 008|y", "read as data"),
        ("Ann,Bonn\nBob,Bern\n", {}, "Bob|Bern", "resembles the other rows"),
        ("who,town\nBob,Bern\n", {}, "Bob|Bern", ""),
        ("a;b,c\n1;x,y\n", {}, "1|x,y", "another sign fits"),
        ("#,b\n#1,2\n#2,3\n", {}, "#1|2 #2|3", ""),
        ("# about\n#a,b\n1,2\n#more\n3,4\n", {}, "1|2 3|4", "among the rows (1)"),
        ("a,b,c\nx,1,2\nAnn Lee,,\n", {}, "x|1|2 Ann Lee|None|None", ""),
        ("a,b\nx,1\n,not known\n", {"header": True}, "x|1 None|not known", ""),
        ("a,b\n1,2\nTotal,2\n", {"skip_footer": 0}, "1|2 Total|2", ""),
        ("a,b\n1\n2,3\n", {"pad_rows": True}, "1|None 2|3", ""),
        ("a,b,c,d\n" + "1,2,3\n1,2,3,4\n" * 3, {}, " ".join(["1|2|3|None 1|2|3|4"] * 3), "--pad-rows does (3)"),
    ],
)
def test_a_second_reading_keeps_the_text_or_gives_a_note(load, data, options, rows, note):
    found = load(data, **options)
    assert " ".join("|".join(map(str, row)) for row in found.rows) == rows
    assert note in found.notes if note else not found.notes


@pytest.mark.parametrize(
    "data",
    [
        "id,name,x\n1,a,2\n2,b,3\nA 17,c,\n",
        "age,n,note\n1,5,\n2,6,\nover 90,7,\nnot known,8,\n",
        "age,n,x,y\n1,5,a,b\nover 90,7,,\n",
        "item,n\npen,1\n\nink,\npad,\n",
        "item,n,x,y\npen,1,2,3\n\nred ink,4,,\n",
        "task,due\n* buy,1\n* call,\n",
        "name,a,b,c,d,e\nAnn,1,2,3,4,5\nBob,ill,away,,,\n",
        "name,city,zip\nAnn,Bonn,x\n\nCy,Rome,unknown\nDi,Oslo,12\n",
        "name,town,,\nAnn,Bonn,,\nBob,Bern,x,open\nCy,Ulm,z,3\n",
        "#id,name\n1,a,\n2,c,\n",
        "# of items\n1\n2\n",
    ],
)
def test_odd_rows_of_data_are_not_skipped(load, data):
    found = load(data)
    firsts = [line.partition(",")[0] for line in data.splitlines() if line]
    assert [found.columns[0], *(row[0] for row in found.rows)] == firsts


def test_headers(load):
    assert load(",0,1\n0,5,6\n").columns == ["column1", "0", "1"]
    assert load(',A,a,"x\n""y",xmin\n1,2,3,4,5\n').columns == ["column1", "a", "a_2", 'x "y', "xmin_2"]
    assert load("A,b\n", keep_case=True)[:3] == (["A", "b"], ["text", "text"], [])
    assert load("land,2023,2024\nx,1,2\n").columns == ["land", "2023", "2024"]
    assert load("1,x\n2,y\n").columns == load("a,b\n", header=False).columns == ["column1", "column2"]
    assert load("1,x\n2,y\n", header=True).columns == ["1", "x"]


@pytest.mark.parametrize("block_size", [1, 50, 1 << 17])
def test_quoted_text_survives_any_block_boundary(load, monkeypatch, block_size):
    monkeypatch.setattr(text_file, "BLOCK_SIZE", block_size)
    draw = random.Random(block_size)
    rows = [tuple("".join(draw.choices('\r\n\t",\\N é\ufeff', k=4)) for _ in "abc") for _ in range(300)]
    rows.append(("x" * 200_000, "y\n" * 500, "z"))
    text = io.StringIO()
    csv.writer(text).writerows(["abc", *rows])
    assert load(text.getvalue()).rows == rows


def test_a_file_that_grows_between_the_passes_is_refused(tmp_path):
    (path := tmp_path / "a.csv").write_text("a\n1\n")
    with open_source(path, Options()) as plan, pytest.raises(DataError, match="changed during the import"):
        path.write_text("a\n1\n2\n")
        list(plan.tables[0].read(["bigint"]))


def test_a_folder_has_a_table_for_each_data_file(tmp_path):
    files = {"A.csv.gz": gzip.compress(b"a\n1\n"), "a.jsonl": b'{"a": 1}', "b.csv": b"", "c.md": b"x", "d.xlsx": b""}
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    with open_source(tmp_path, Options()) as plan:
        assert [(table.name.name, table.row_count) for table in plan.tables] == [("a", 1), ("a_2", 1)]
        skipped = {note.subject for note in plan.omissions if note.reason.startswith("skipped")}
    assert skipped == {str(tmp_path / name) for name in ("b.csv", "c.md", "d.xlsx")}
