"""The sheets, types and notes of imported workbooks."""

import re
import zipfile
from datetime import date, datetime, time, timedelta

import openpyxl
import pytest
from click.testing import CliRunner

from exdbsql import DataError
from exdbsql.shell.cli import main
from exdbsql.shell.importing.files.number_formats import unread_formats
from imported_files import imported


@pytest.fixture
def save(tmp_path):
    def run(**sheets):
        book = openpyxl.Workbook()
        for name, rows in sheets.items():
            sheet = book.create_sheet(name)
            sheet.sheet_state = "hidden" if name == "secret" else "visible"
            for row in rows:
                sheet.append(row)
        book.save(tmp_path / "book.xlsx")
        return tmp_path / "book.xlsx"

    return run


@pytest.mark.parametrize(
    ("cells", "sql_type", "stored", "note"),
    [
        ([1, 1.234], "numeric", ["1", "1.234"], ""),
        (["12", "1,234", "01/02/2024"], "text", ["12", "1,234", "01/02/2024"], ""),
        ([date(2024, 1, 2), datetime(2024, 1, 2, 3)], "timestamp", ["2024-01-02 00:00:00", "2024-01-02 03:00:00"], ""),
        ([time(1, 2)], "time", ["01:02:00"], ""),
        ([timedelta(hours=-30)], "interval", ["-30:00:00"], ""),
        ([1, "#DIV/0!"], "bigint", ["1", None], 'row 3, column "v": error cells such as #DIV/0! are NULL (1)'),
        ([1, "n/a"], "text", ["1", "n/a"], 'row 3, column "v": the column is text'),
        ([" a ", "  "], "text", [" a ", None], "cells of only spaces are NULL"),
        ([1, "=1+1"], "bigint", ["1", None], "formulas without a result"),
        ([date(1850, 1, 1)], "time", ["00:00:00"], "date before 1900"),
    ],
)
def test_cells(save, cells, sql_type, stored, note):
    found = imported(save(one=[["id", "v"], *enumerate(cells)]))
    assert (found.types[1].split()[0], [value for _, value in found.rows]) == (sql_type, stored)
    assert note in found.notes if note else not found.notes


def test_titles_and_footers(save):
    rows = [[], ["Sales"], ["Year", 2024], ["a", "b", "c"], ["x", 1, 2], ["y", 3, 4], [], ["Made by us"], [None, "ok"]]
    path = save(one=[[None, *row] for row in rows])
    found = imported(path)
    assert (found.columns, found.rows) == (["a", "b", "c"], [("x", "1", "2"), ("y", "3", "4")])
    assert re.findall('row "(.*)" and 1 more', found.notes) == ["Sales", "Made by us"]
    assert imported(path, skip_lines=3, skip_footer=2) == found._replace(notes="")


def test_remarks_in_several_cells(save):
    table = [list("abcde"), *([name, "k", 1, True, date(2024, 1, 2)] for name in "xyz")]
    above = [["Staff"], ["as", "of", None, "last", "week"], ["draft", None, None, None, "two"]]
    below = [["Checked"], [None, None, "by", "hand"], [None, None, None, None, "twice"]]
    found = imported(save(one=above + table + below))
    assert found[:3] == imported(save(one=table))[:3]
    assert re.findall('row "(.*)" and 2 more', found.notes) == ["Staff", "Checked"]


def test_data_after_a_blank_row_is_no_footer(save):
    rows = [[None, "a", "b"], ["x", 1, 2], [], ["y", 3, 4]]
    assert imported(save(one=rows)).rows == [("x", "1", "2"), ("y", "3", "4")]


def test_only_text_cells_follow_local_conventions(save):
    path = save(one=[["a", "b"], [1.234, date(2024, 1, 2)], ["1.234,5", "03/04/2024"]])
    with pytest.raises(DataError, match='sheet "one", row 3, column "b".*ambiguous'):
        imported(path, "a numeric, b date")
    assert imported(path, "a numeric, b date", date_order="dmy").rows == [
        ("1.234", "2024-01-02"),
        ("1234.5", "2024-04-03"),
    ]


@pytest.mark.parametrize(
    ("options", "code", "output"),
    [
        ([], 1, '"secret": skipped.*--accept rows'),
        (["--accept", "rows"], 0, '1  one\n0  two\n.*"secret": skipped'),
        (["--strict"], 1, "nothing was imported.*hidden"),
        (["--strict", "--sheet", "secret"], 0, "^1  secret\nImported"),
        (["--sheet", "2"], 0, "^1  one\nImported"),
        (["--sheet", "x"], 1, "does not exist.*'One', 'Two'"),
        (["--table", "t"], 1, "Set --sheet"),
        (["--delimiter", ";"], 1, "does not apply"),
    ],
)
def test_the_choice_of_sheets(save, tmp_path, options, code, output):
    path = save(One=[["a"], [1]], Two=[["b"]], secret=[["c"], [3]])
    result = CliRunner().invoke(main, ["import", str(path), str(tmp_path / "data"), *options])
    assert result.exit_code == code
    assert re.search(output, result.output, re.DOTALL)


def formatted(path, code, values):
    """The table begins at C3."""
    sheet = (book := openpyxl.Workbook()).create_sheet("a & b")
    for row, (key, value) in enumerate([("id", "v"), *enumerate(values)], 3):
        sheet.cell(row, 3, key)
        sheet.cell(row, 4, value).number_format = code
    book.save(path / "book.xlsx")
    return path / "book.xlsx"


@pytest.mark.parametrize(
    ("code", "values", "stored", "note"),
    [
        ("00000", [90210, 2134, None, 0], ["90210", "02134", None, "00000"], 'row 5, column "v": the number 2134'),
        ("00000", [2134, "K1A"], ["02134", "K1A"], "shows, 02134"),
        (r"00000\-0000", [21341234], ["02134-1234"], "shows"),
        (r"[<=9999999]###\-####;\(###\)\ ###\-####", [5551234, 6175551234], ["555-1234", "(617) 555-1234"], "shows"),
        (r'0#" "##" "##', [12345], ["01 23 45"], "shows"),
        (r"00\.000\.000", [1234567], ["01.234.567"], "shows"),
        ('[Red]"ID-"000', [7, 1234], ["ID-007", "ID-1234"], "shows"),
        ('#,##0.0,,"M"', [1500000], ["1500000"], "gives its number, 1500000"),
        ("#,##0,", [1500], ["1500"], "gives its number"),
        ('"yes";;"no"', [1, 0], ["1", "0"], "gives its number, 1 (2)"),
        (";;;", [1], ["1"], "gives its number"),
        ("000.00", [1.5], ["1.5"], "gives its number"),
        ("00000", [-12], ["-12"], "gives its number"),
        *(
            (code, [12345, -5.5, 0], ["12345", "-5.5", "0"], "")
            for code in ("0.0%", "0.0E+00", "# ??/??", "@", "0.000")
        ),
        (r'_("$"* #,##0_);_("$"* \(#,##0\);_("$"* "-"_);_(@_)', [5, -5, 0], ["5", "-5", "0"], ""),
        (r"#,##0.00\ [$€-407]", [5], ["5"], ""),
        ("00", [12], ["12"], ""),
    ],
)
def test_number_formats(tmp_path, code, values, stored, note):
    found = imported(formatted(tmp_path, code, values))
    assert [value for _, value in found.rows] == stored
    assert (found.types[1] == "text") == ("shows" in note or "the number" in note)
    assert note in found.notes if note else not found.notes


def test_a_column_for_numbers_gets_the_number_of_a_code(tmp_path):
    path = formatted(tmp_path, r"000\-00", [2134])
    for found in (imported(path, types={"v": "integer"}), imported(path, "id int, v int")):
        assert found.rows == [("0", "2134")]
    assert imported(path, "id int, v varchar(9)").rows == [("0", "021-34")]


@pytest.mark.parametrize(
    ("member", "data"),
    [
        (None, b"\x1e\x04\x0a\0\xa4\0\5\0\0" + b"00000"),
        ("xl/styles.bin", b"\x2c\x10\xa4\0\5\0\0\0" + "00000".encode("utf-16-le")),
        ("content.xml", b'<number:number number:decimal-places="0" number:min-integer-digits="5"/>'),
    ],
)
def test_the_formats_of_other_workbooks_are_found(tmp_path, member, data):
    (path := tmp_path / "book").write_bytes(data)
    if member:
        with zipfile.ZipFile(path, "w") as archive:
            archive.writestr(member, data)
    assert unread_formats(path) == ["00000"]
