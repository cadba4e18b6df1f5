"""The status page in Chromium, and /metrics in promtool. Both programs must be on the PATH."""

import itertools
import json
import os
import re
import shutil
import subprocess
from bisect import bisect_left
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import psycopg
import pytest
from click.testing import CliRunner
from http_client import get, metric
from playwright.sync_api import expect, sync_playwright
from sick_nodes import NODES, SickCluster, missing

import exdbsql
from exdbsql.api import open_in_memory
from exdbsql.backup.information import ScheduleStatus
from exdbsql.daemon.initialize import InitPlan, write_cluster
from exdbsql.metrics import serve_http
from exdbsql.monitoring.statements import FINE_BOUNDS_S
from exdbsql.monitoring.status_types import ExchangeStatus
from exdbsql.shell.subcommands.status import status
from local_cluster import running
from loopback import free_ports
from tests.exdbsql.busy_sessions import busy_sessions
from tests.exdbsql.troubled_sites import troubled_sites
from waiting import eventually

FLAGS = ["--disable-gpu", "--disable-quic", "--disable-background-networking", "--disable-component-update"]
MARKUP = "<img src=x onerror=alert(1)></td><script>alert(2)</script>"

expect.set_options(timeout=30_000)


class PatientCluster(SickCluster):
    """Its nodes never close the connections of a silent peer."""

    def configure(self):
        super().configure()
        for node in NODES:
            path = self.folder / f"node{node}.toml"
            text = re.sub(r"(?m)^keepAliveProbes.*\n", "", path.read_text())
            path.write_text(text.replace("[cluster.nwparams]\n", "[cluster.nwparams]\nkeepAliveProbes = 1000\n"))


@pytest.fixture(scope="module")
def browser():
    chromium = shutil.which("chromium")
    assert chromium, "chromium is not on the PATH"
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=chromium, args=[*FLAGS, "--disable-sync", "--no-first-run"])


@pytest.fixture
def page(browser):
    """Fails the test after a script error, a violation of the security policy or a request to another host."""
    with browser.new_context() as context:
        page, errors, messages, urls = context.new_page(), [], [], []
        page.on("pageerror", lambda error: errors.append(error))
        page.on("console", lambda message: messages.append(message.text))
        page.on("request", lambda request: urls.append(request.url))
        yield page
    assert errors + [text for text in messages if not text.startswith("Failed to load resource")] == []
    assert all(re.match(r"http://([\w:]+@)?127\.0\.0\.1:", url) for url in urls)


@pytest.fixture
def cluster(tmp_path):
    ports = free_ports(9)
    write_cluster(tmp_path, InitPlan(3, ports[0], ports[3], http_port=ports[6], is_disk=False))
    for path in tmp_path.glob("*.toml"):
        text = path.read_text(encoding="utf-8").replace("is_disk = false", "is_disk = true")
        text = text.replace("[sql]\n", '[sql]\nactivity_scope = "cluster"\n')
        text += '[backup]\ndirectory = "backups"\ninterval = "2s"\n[[gather]]\ninterval = "1d"\ntables = ["none"]\n'
        path.write_text(text, encoding="utf-8")
    with running(tmp_path) as nodes:
        yield nodes


@pytest.fixture
def database():
    with open_in_memory(MARKUP, exdbsql.load_dictionary("CREATE TABLE t (id integer)"), None, None, None, False) as db:
        yield db


def run(database, *statements):
    with database.connect() as connection:
        connection.autocommit = True
        for statement in statements:
            connection.execute(statement)


def test_the_page_follows_the_sessions_and_the_loss_and_return_of_nodes(page, cluster):
    (leader,) = [node for node in range(3) if metric(cluster.status_page(node), "is_leader") == [1]]
    own, other = {0, 1, 2} - {leader}
    page.goto(cluster.status_page(own))
    state, summary, rows = page.locator("#state"), page.locator("#summary"), page.locator("#nodes tbody tr")
    expect(summary).to_contain_text("Ranks 1 + 1 + 1 2 needed 1 more voter may fail")
    expect(summary).to_contain_text("s ago")
    expect(rows.filter(has_text="Leader")).to_have_count(1)
    check_that_the_page_shows_who_blocks_whom(page, cluster, other, leader)

    cluster.kill(leader)
    expect(page.get_by_role("alert")).to_contain_text(f"Node {leader} is offline.")
    expect(page.get_by_role("alert")).to_contain_text(f"run ALTER CLUSTER REMOVE NODE {leader}.")
    expect(page.locator("#omitted")).to_contain_text(f"The sessions of node {leader} are missing.")
    expect(rows.nth(leader)).to_contain_text("Offline")
    expect(rows.filter(has_text="Leader")).to_contain_text("Active")
    expect(summary).to_contain_text("2 of 3")
    with cluster.connect(own) as connection:
        connection.execute("INSERT INTO sites VALUES (1, 'Quay', 'NL')")
        connection.execute("INSERT INTO observations VALUES (1, 0, '')")
    expect(page.locator("#tables")).to_contain_text(f"1 to node {other}")
    expect(page.locator("#lag")).to_contain_text(re.compile(rf"Node {leader}: [1-9]"))
    commits = page.locator("#commits path").first
    eventually(lambda: len(set(re.findall(r",([\d.]+)", commits.get_attribute("d")))) > 1)

    cluster.kill(other)
    expect(state).to_have_text("No quorum")
    expect(page.get_by_role("alert")).to_contain_text("This node refuses writes to replicated tables.")
    cluster.kill(own)
    expect(state).to_have_text("Unreachable")
    expect(page.locator("body")).to_have_class("stale")
    cluster.start(own)
    cluster.start(other)
    expect(state).to_have_text("Degraded")
    expect(page.locator("body")).not_to_have_class("stale")


def check_that_the_page_shows_who_blocks_whom(page, cluster, holder_node, waiter_node):
    expect(page.locator("#running")).to_have_text("No statement is running.")
    with (
        closing(cluster.connect(waiter_node)) as waiter,
        ThreadPoolExecutor(1) as pool,
        closing(cluster.connect(holder_node)) as holder,
    ):
        held_by, awaited_by = (one.execute("SELECT pg_backend_pid()").fetchone()[0] for one in (holder, waiter))
        holder.execute("BEGIN")
        holder.execute("LOCK sites")
        holder.execute("SELECT 1 AS first")
        waiter.execute("BEGIN")
        waiting = pool.submit(waiter.execute, "LOCK TABLE sites")
        expect(page.locator("#blocked article")).to_contain_text(
            [
                re.compile(
                    rf"pid\s{held_by} on node\s{holder_node} Blocks {awaited_by} idle in .*Last statement.* first"
                ),
                re.compile(
                    rf"pid\s{awaited_by} on node\s{waiter_node} Waits for {held_by} table lock on sites · active"
                ),
            ]
        )
        holder.rollback()
        waiting.result()
    expect(page.locator("#locks")).to_be_hidden()


def test_each_waiter_follows_its_blocker_and_a_deadlock_is_listed(page, database):
    blockers = {1: [4], 2: [3], 3: [], 4: [], 5: [6], 6: [5], 7: [1, 4], 8: [99]}
    with serve_http(database, "127.0.0.1:0") as http, busy_sessions(database) as start:
        start("SELECT pg_sleep(100)")
        report = json.loads(get(http.url + "statements.json").text)
        (row,) = report["sessions"]
        report["sessions"] = [
            row | {"pid": pid, "blocked_by": pids, "waits_for_lock": bool(pids)} for pid, pids in blockers.items()
        ]
        page.route("**/statements.json", lambda route: route.fulfill(json=report))
        page.goto(http.url)
        expect(page.locator("#blocked b")).to_have_text([f"pid {pid}" for pid in (3, 2, 4, 1, 7, 8, 5, 6)])
        expect(page.locator(".waiter b")).to_have_text([f"pid {pid}" for pid in (2, 1, 7, 6)])
        page.route("**/statements.json", lambda route: route.abort())
        expect(page.locator("#omitted")).to_contain_text("The node did not report its statements.")
        expect(page.locator("#locks")).to_be_hidden()
        expect(page.locator("#state")).to_have_text("Ready")


def test_the_charts_show_what_happened_before_the_page_was_opened(page, database):
    with serve_http(database, "127.0.0.1:0") as http:
        for seconds, count in ((0.0005, 100), (0.05, 95), (10.5, 5)):
            database.statistics.statements.buckets[bisect_left(FINE_BOUNDS_S, seconds)] += count
        eventually(lambda: json.loads(get(http.url + "status.json").text)["history"]["overall_latency_s"]["99"])
        page.goto(http.url)
        expect(page.locator("#latency .legend span")).to_have_text(["Median: 479 µs", "95%: 47.9 ms", "99%: 10.5 s"])
        expect(page.locator("#latency text")).to_contain_text(["100 µs", "1 ms", "10 ms", "100 ms", "1 s", "10 s"])
        heights = [float(path.get_attribute("d").split(",")[-1][:-2]) for path in page.locator("#latency path").all()]
        assert heights == sorted(set(heights), reverse=True)


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_the_page_tells_the_truth_about_full_cut_off_and_hung_members(page, tmp_path):
    """The connections of silent nodes stay open, so nothing here depends on their timeout."""
    if reason := missing():
        pytest.skip(reason)
    state, summary, alert = page.locator("#state"), page.locator("#summary"), page.get_by_role("alert")

    def show(node, badge, *texts):
        page.goto(f"http://127.0.0.1:{cluster.http_ports[node]}/")
        for text in texts:
            expect(alert).to_contain_text(text)
        expect(state).to_have_text(badge)
        page.screenshot(path=tmp_path / f"{next(shots)}.png")

    def is_refused():
        with suppress(psycopg.errors.DiskFull):
            return cluster.sql(2, "INSERT INTO event VALUES (%s)", [os.urandom(500_000)])
        return True

    shots = itertools.count()
    with PatientCluster(tmp_path / "cluster") as cluster:
        cluster.sql(0, "CREATE TABLE event (body bytea)")
        with cluster.fault("full disk", 2):
            eventually(is_refused, "the writes use up the reserve")
            show(2, "Full", "This node refuses writes", "Free disk space on node 2.")
            show(0, "Degraded", "Node 2 is full. The cluster has a quorum and accepts writes.")
            expect(summary).to_contain_text("No more voters may fail")
        cluster.wait_healthy()

        with cluster.fault("network cut", 2):
            show(2, "No quorum", "may still commit", "Nodes 0 and 1 are not answering.", "check their status")
            show(0, "Degraded", "Node 2 is not answering. The cluster has a quorum and accepts writes.")
            expect(summary).to_contain_text("2 of 3Ranks 1 + 1 + 0 2 needed No more voters may fail")
        cluster.wait_healthy()

        with cluster.fault("pause", 1), cluster.fault("pause", 2):
            show(0, "No quorum", "may still commit", "Nodes 1 and 2 are not answering.")
            expect(summary).to_contain_text("1 of 3")
            expect(summary).not_to_contain_text("may fail")
            report = CliRunner().invoke(status, [f"127.0.0.1:{cluster.client_ports[0]}"]).stdout
            assert re.search(r"Writes: +DELAYED\n.*\nWhat to do: +Check the process .* of nodes 1 and 2", report)
            with cluster.fault("pause", 0):
                expect(state).to_have_text("Unreachable")
                page.locator("footer").scroll_into_view_if_needed()
                expect(page.locator("header")).not_to_be_in_viewport()
                expect(alert.get_by_text("out of date")).to_be_in_viewport(ratio=1)
                page.screenshot(path=tmp_path / "stale.png")
        expect(state).to_have_text("Ready")
        expect(alert).to_be_hidden()


def test_running_and_costly_statements_stay_text_and_fit_a_narrow_screen(page, database):
    comment = f"/* {MARKUP} \u202e\u2066\x1b {'w' * 300} */"
    shown = comment.replace("\u202e\u2066\x1b", "<U+202E><U+2066><U+001B>")
    page.set_viewport_size({"width": 340, "height": 700})
    with serve_http(database, "127.0.0.1:0") as http, busy_sessions(database) as start:
        start(
            f"SET application_name = '{MARKUP}'",
            "SET log_min_duration_statement = 0",
            f"SELECT {comment} pg_advisory_lock(1)",
            None,
        )
        start(f"SELECT {comment} pg_advisory_lock(1)")
        start(f"SELECT {comment} pg_sleep(100), '{'long' * 100_000}'")
        page.goto(http.url)
        for part in ("#blocked", "#running", "#costliest", "#slow"):
            expect(page.locator(part)).to_contain_text(shown)
        expect(page.locator("#blocked p").first).to_contain_text(f"exdb in {MARKUP} · {MARKUP}")
        expect(page.locator("#running pre")).to_have_text(f"SELECT {shown} pg_sleep($1), $2…")
        expect(page.locator("img, script")).to_have_count(2)
        assert page.evaluate("document.documentElement.scrollWidth") == 340


def test_names_and_sql_stay_text_and_fit_a_narrow_screen(page, database):
    query = f"SELECT '{MARKUP}{'w' * 200}'"
    run(database, f'CREATE TABLE "{MARKUP}" (id integer)', "SET log_min_duration_statement = 0", query)
    database.backups.schedule = ScheduleStatus(last_failure=1.0, last_error=MARKUP, failures=1)
    database.statistics.exchanges["s"] = (ExchangeStatus(MARKUP, "gather", 2, 60, True, last_error=MARKUP),)
    page.set_viewport_size({"width": 340, "height": 700})
    with serve_http(database, "127.0.0.1:0") as http:
        page.goto(http.url)
        for part in ("h1", "#notices", "#tables", "#exchanges", "#slow"):
            expect(page.locator(part)).to_contain_text(MARKUP)
        expect(page.locator("#notices")).to_contain_text(f"GATHER from node 2 failed ({MARKUP}). {MARKUP}")
        expect(page.locator("#exchanges")).to_contain_text("Failed")
        expect(page.locator("img, script")).to_have_count(2)
        expect(page.locator("#cluster")).to_be_hidden()
        assert page.evaluate("document.documentElement.scrollWidth") == 340

        page.get_by_text(query).select_text()
        expect(page.locator("#updated")).not_to_have_text(page.locator("#updated").inner_text())
        assert page.evaluate("getSelection().toString()") == query


def test_the_page_and_the_alerts_show_troubled_sites(page, tmp_path):
    with troubled_sites(tmp_path, MARKUP) as chain, serve_http(chain.made.databases[0], "127.0.0.1:0") as http:
        page.goto(http.url)
        rows = page.locator("#sites tbody tr")
        expect(rows).to_contain_text(["Node 3 confinedFailedNone yet200" + MARKUP, "s ago110", "Node 1 confinedOK"])
        expect(page.get_by_role("alert")).to_contain_text("Exchanges fail for 1 site.")
        expect(page.get_by_role("alert")).to_contain_text("Rows of 1 site are quarantined.")
        expect(page.locator("img, script")).to_have_count(2)
        page.screenshot(path=tmp_path / "wide.png", full_page=True)
        page.set_viewport_size({"width": 340, "height": 700})
        assert page.evaluate("document.documentElement.scrollWidth") == 340
        page.locator("#hub").screenshot(path=tmp_path / "narrow.png")
        chain.run(3, "INSERT INTO price SELECT generate_series(2, 10001)")
        expect(rows.first).to_contain_text("10,002")
        samples = re.findall(r"^(exdbsql_site_\S+) (\S+)", get(http.url + "metrics").text, re.MULTILINE)
    alerts = {"SiteExchangesAreOverdue": 3, "SiteExchangeFails": 3, "SiteHasBacklog": 3, "SiteRowsAreQuarantined": 2}
    firing = [{"labels": f'{{alertname="{name}",member="{site}"}}', "value": 1} for name, site in alerts.items()]
    query = 'sum by (alertname, member) (ALERTS{alertstate="firing"})'
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": f"{float(value):f}+0x90"} for name, value in samples],
        "promql_expr_test": [{"expr": query, "eval_time": "80m", "exp_samples": firing}],
    }
    rules = Path(__file__).parents[2] / "docs/reference/site-alerts.yml"
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(rules)], "tests": [test]}), encoding="utf-8")
    subprocess.run(["promtool", "test", "rules", tmp_path / "test.yml"], check=True)


def test_a_login_lasts_until_the_password_changes(page, database):
    run(database, "CREATE USER ann PASSWORD 'sesame'")
    with serve_http(database, "127.0.0.1:0", auth="password") as http:
        page.goto(f"http://ann:sesame@{http.address}/")
        expect(page.locator("#tables")).to_contain_text("No SELECT privilege")
        run(database, "ALTER ROLE ann PASSWORD 'new'")
        expect(page.locator("#state")).to_have_text("Access denied")
        assert get(http.url, "ann:new").status == 200


def test_metrics_pass_promtool_and_are_documented(cluster):
    text = get(cluster.status_page(0) + "metrics").text
    subprocess.run(["promtool", "check", "metrics"], input=text.encode(), check=True)
    names = re.findall(r"^# TYPE exdbsql_(\w+)", text, re.MULTILINE)
    assert "statement_duration_seconds" in names
    assert {"member_up", "backup_failures_total", "exchange_failing", "table_unshipped_rows"} <= set(names)
    manual = (Path(__file__).parents[2] / "docs/reference/monitoring.md").read_text(encoding="utf-8")
    assert re.findall(r"^# HELP exdbsql_(\w+) \w", text, re.MULTILINE) == names
    alerts = re.findall(r"`(\w+)`", manual.split("| Metrics | Problem |")[1].split("\n\n")[0])
    # This cluster has no archive and no quarantine.
    assert set(alerts) - set(names) <= {"archive_failures_total", "archive_lag_seconds", "table_quarantined_rows"}
