"""benchmarks/publish.py derives the summary and the chart from the tables of docs/reference/performance.md."""

import importlib
import re
import shutil
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import pytest

ROOT = Path(__file__).resolve().parent.parent


@pytest.fixture
def publish(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "benchmarks")
    return importlib.import_module("publish")


@pytest.fixture
def copy(publish, tmp_path):
    (tmp_path / "docs" / "reference").mkdir(parents=True)
    for path in (publish.PAGE, publish.README):
        shutil.copy(ROOT / path, tmp_path / path)
    return tmp_path


def test_the_published_summary_and_chart_match_the_tables(publish, copy):
    publish.write_summary(copy)
    for path in (publish.PAGE, publish.README, publish.CHART):
        assert (copy / path).read_bytes() == (ROOT / path).read_bytes(), path


def test_the_summary_has_the_mean_and_the_range_of_each_cluster(publish, copy):
    rates = {"Select-only, a": [100, 25, 50], "Select-only, b": [100, 400, 50], "TPC-B, a": [100, 10, 20]}
    table = importlib.import_module("report").comparison("Rate", ["PostgreSQL", *publish.SERIES], rates, is_rate=True)
    publish.write_block(copy / publish.PAGE, "pgbench", "\n".join(table))
    publish.write_summary(copy)
    lines = publish.read_block(copy / publish.PAGE, "summary").splitlines()
    assert lines[5:7] == [
        "| pgbench, select-only | PostgreSQL | **1.00** (0.25 to 4.00) | **0.50** |",
        "| pgbench, TPC-B | PostgreSQL | **0.10** | **0.20** |",
    ]
    assert {"pgbench, TPC-B", "0.10", "0.20"} <= set(ElementTree.parse(copy / publish.CHART).getroot().itertext())


def test_the_readme_has_the_clients_that_ran_every_mix(publish, copy):
    rates = {
        "A, pages": [10, 80],
        "A, orders": [10, 5],
        "B, orders": [10, 4],
        "C, pages": [10, 9],
        "C, orders": [10, 3],
    }
    table = importlib.import_module("report").comparison("Rate", ["PostgreSQL", "Three nodes"], rates, is_rate=True)
    publish.write_block(copy / publish.PAGE, "application", "\n".join(table))
    publish.write_summary(copy)
    rows = list(publish.table_rows(publish.read_block(copy / publish.README, "application")))
    assert rows[0][0][1:] == ["Pages", "Orders"]
    assert [cells for _, cells in rows] == [["A", "8.00", "0.50"], ["C", "0.90", "0.30"]]


def test_the_readme_has_the_round_trips_and_the_worst_recovery(publish, copy):
    gaps = "| Fault | Gap |\n|---|---|\n| Kill, leader | 0.50 |\n| Pause | over 15.0 |\n| Cut | 3.00 |"
    publish.write_block(copy / publish.PAGE, "faults", f"{gaps}\n\n| Rate | Ours |\n|---|---|\n| Pause | 99 |")
    trips = "| Work | Follower, idle | Follower, all write | PostgreSQL, far client |\n|---|---|---|---|\n"
    publish.write_block(copy / publish.PAGE, "round-trips", f"{trips}| 20 reads | 1 | 2 | 3 |\n| TPC-B | 4 | 5 | 6 |")
    publish.write_summary(copy)
    rows = [cells for _, cells in publish.table_rows(publish.read_block(copy / publish.README, "summary"))]
    assert len(rows) == 8
    assert rows[-2][1:] == ["Round trips; 6 to PostgreSQL's primary", "", "4 (5)"]
    assert rows[-1][-1] == "0.50 s (over 15.0 s)"


@pytest.mark.parametrize("status", [0, 1, 77])
def test_only_a_section_that_succeeds_replaces_its_figures(publish, copy, monkeypatch, status):
    (copy / "benchmarks").mkdir()
    (copy / "benchmarks/sysbench.py").write_text(f"print('new figures'); raise SystemExit({status})")
    monkeypatch.setattr(publish, "ROOT", copy)
    publish.write_block(copy / publish.PAGE, "sysbench", "old figures")
    assert publish.run_section("sysbench", copy, is_trial=False) == status
    assert publish.read_block(copy / publish.PAGE, "sysbench").endswith(f"{'old' if status else 'new'} figures\n\n")


def test_an_abridged_section_keeps_the_mean_and_the_range_of_all_rows(publish, copy):
    rates = {"worst": [100, 25], "hidden": [100, 50], "jsonb": [100, 50], "best": [100, 100], "also hidden": [100, 99]}
    table = importlib.import_module("report").comparison("Rate", ["PostgreSQL", "One node"], rates, is_rate=True)
    page = copy / publish.PAGE
    publish.write_section(page, "search", "search.py", "here", "\n".join(table) + "\n")
    names = [cells[0] for _, cells in publish.table_rows(publish.read_block(page, "search"))]
    assert names == ["worst", "jsonb", "best", "Geometric mean of 5"]
    publish.write_summary(copy)
    assert "indexes | PostgreSQL | **0.57** (0.25 to 1.00)" in publish.read_block(page, "summary")


def test_sections_share_a_run_and_an_unused_run_is_removed(publish, tmp_path):
    page = tmp_path / "page.md"
    page.write_text("".join(f"<!-- {name} -->\n<!-- end -->\n" for name in ("a", "b", "runs")))
    for name, run in ("a", "old"), ("b", "old"), ("a", "new"):
        publish.write_section(page, name, name, run, "")
    assert publish.read_block(page, "runs") == "- Run 1: old\n- Run 2: new\n\n"
    publish.write_section(page, "b", "b", "new", "")
    assert publish.read_block(page, "runs") == "- Run 2: new\n\n"
    assert publish.read_block(page, "b") == "`b` (run 2).\n\n"


def test_filling_an_empty_block_keeps_the_next_one(publish, tmp_path):
    page, rest = tmp_path / "page.md", "<!-- end -->\n<!-- b -->\n<!-- end -->\n"
    page.write_text(f"<!-- a -->\n{rest}")
    publish.write_block(page, "a", "figures")
    assert page.read_text() == f"<!-- a -->\nfigures\n\n{rest}"


def test_each_benchmark_program_is_a_section_or_states_its_purpose(publish):
    listed = set(re.findall(r"^  (\w+\.py): \w", "\n".join(publish.further_programs()), re.MULTILINE))
    sections = {section.command.split()[0] for section in publish.SECTIONS.values()}
    programs = {path.name for path in ROOT.glob("benchmarks/*.py") if '"__main__"' in path.read_text(encoding="utf-8")}
    assert listed | sections == programs - {"publish.py", "cluster_node.py"}


@pytest.mark.sampled
@pytest.mark.parametrize("program", ["faults.py", "regions.py"])
def test_a_program_that_uses_the_folder_of_the_tests_still_finds_the_package(program):
    assert subprocess.check_output([sys.executable, ROOT / "benchmarks" / program, "--help"]).startswith(b"usage:")
