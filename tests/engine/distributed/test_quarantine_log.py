"""The receiver's log does not repeat the entries of its quarantine."""

from contextlib import closing

from confined_network import ConfinedNetwork

OPTIONS = "WITH (on_error = quarantine, on_conflict = newest_column)"


def test_an_entry_that_several_voters_bring_is_not_logged_again(caplog):
    network = ConfinedNetwork(
        f"CREATE DISTRIBUTED TABLE job (id int PRIMARY KEY, shop text) {OPTIONS}",
        f"CREATE DISTRIBUTED TABLE step (id int PRIMARY KEY, job int REFERENCES job) {OPTIONS}",
        "GRANT ALL ON job, step TO sites",
        "ALTER TABLE job ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY own ON job USING (shop = current_user)",
        voters=(0, 3),
    )
    with closing(network) as net:
        net.run(0, "INSERT INTO job VALUES (1, 'site1'), (2, 'site1')")
        net.gather(1, 0)
        net.run(1, "INSERT INTO step VALUES (1, 1), (2, 2)")
        for change in ("DELETE FROM job WHERE id = 1", "UPDATE job SET shop = 'site2'"):
            net.run(0, change)
            net.gather(3, 0)
            for is_new in (True, False):
                caplog.clear()
                net.gather(1, 0)
                net.gather(1, 3)
                assert ("node 1 has quarantined" in caplog.text) == is_new
        assert sorted(net.run(1, "SELECT action FROM exdb_quarantine")) == [("delete",), ("exclude",)]
