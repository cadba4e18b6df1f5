"""The sites in the status of a hub."""

from dataclasses import asdict

import pytest

from exdbsql.cluster.host.site_reports import SiteReport
from exdbsql.metrics.prometheus import exposition
from exdbsql.monitoring.status import database_status
from exdbsql.shell.render.status import status_lines
from tests.exdbsql.troubled_sites import summary, troubled_sites
from waiting import eventually


def test_a_report_is_bounded_and_needs_no_common_clock():
    assert SiteReport.from_wire(SiteReport(9e9, 1, 2, "\ud800", 7, 3).to_wire(9e9 + 5), 100) == (95, 1, 2, " ", 7, 3)
    report = SiteReport.from_wire([1 << 63, 0, 0, "\x1b\n\u202e" + "x" * 9999], 100)
    assert report == (None, 0, 0, "   " + "x" * 497, None, None)
    for end in (-1, 1 << 60, "soon", 0.5):
        assert SiteReport.from_wire([0, 0, 0, "", end, end], 100) == (100, 0, 0, "", None, None)


@pytest.mark.parametrize(
    "wire", [None, "text", [], [0, -1, 0, ""], [0, 0, 1 << 60, ""], [0.5, 0, 0, ""], [0, 0, 0, b""]]
)
def test_a_malformed_report_is_ignored(wire):
    assert SiteReport.from_wire(wire, 100) is None


@pytest.mark.slow
def test_the_hub_follows_its_sites(tmp_path):
    with troubled_sites(tmp_path, "ship") as chain:
        hub = chain.made.databases[0]
        status = database_status(hub)
        report, metrics = " ".join(" ".join(status_lines(asdict(status))).split()), exposition(status).decode()
        assert "3 | FAILED | none yet | 2 | 0 | 0 | 0" in report and "site 3: ship: " in report
        assert 'site_quarantined_rows{member="2",place="hub"} 1' in metrics and 'site_failing{member="3"} 1' in metrics
        assert 'site_schema_lag_statements{member="3"} 0' in metrics
        ends = [one.certificate_expires_at for one in status.sites]
        assert ends == [database_status(chain.made.databases[site]).certificates[0].expires_at for site in (1, 2, 3)]
        assert (
            "A certificate of site 3 expires on" in report and "site_certificate_expiry_timestamp_seconds{" in metrics
        )
        assert [one.error for one in database_status(hub, "site1").sites] == [None] * 3
        assert not database_status(chain.made.databases[1]).sites

        chain.run(3, "UPDATE customer SET email = 'a' WHERE name = 'ann'")
        chain.run(2, "UPDATE customer SET email = 'c' WHERE name = 'cy'")
        eventually(lambda: summary(chain) == [(True, 0, False, 0)] * 3, "all sites work")
        chain.restart(0)
        eventually(lambda: summary(chain) == [(True, 0, False, 0)] * 3, "the sites have reported again")
