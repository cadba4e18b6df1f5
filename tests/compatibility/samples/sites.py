"""Writes a hub and a site into the current directory. Each has changes that the other lacks."""

from pathlib import Path

from nodes import configured

HUB, SITE = 0, 1
SCHEMA = """
CREATE TABLE reading (id bigserial PRIMARY KEY, site integer NOT NULL, value integer) DISTRIBUTED;
CREATE TABLE price (site integer, product text, cents integer, PRIMARY KEY (site, product)) DISTRIBUTED;
"""
"""For the releases whose `exdbsql init` has no --sites."""
READINGS = "INSERT INTO reading (site, value) SELECT 1, generate_series({}, {})"
SCRIPTS = ["SELECT id, site, value FROM reading", *(f"SELECT * FROM {name}" for name in ("price", "notice", "till"))]


def site(release, is_confined=False):
    has_sites = release.level >= 3
    trust = ["--confined"] if is_confined else ["--trusted"] * (release.level >= 6)
    options = ["--sites", "shop", *trust] if has_sites else ["--nodes", 2]
    with configured(release, 2, *options) as nodes:
        for node in nodes.nodes:
            nodes.edit(node, r'interval = "\w+"', 'interval = "1d"')  # The tests decide when rows are shipped.
            nodes.edit(node, r"(?s)\[\[evict]].*", "")  # It would drop the rows once the sample is a day old.
            if not has_sites:
                nodes.edit(node, r'(:9355", qrank = )1', r"\g<1>0")
                Path("schema.sql").write_text(SCHEMA, encoding="utf-8")
        nodes.start_all()
        hub, shop = nodes.connect(HUB), nodes.connect(SITE)
        hub.run(
            [
                "CREATE TABLE notice (id integer PRIMARY KEY)",
                "CREATE LOCAL TABLE till (id integer PRIMARY KEY)",
                "INSERT INTO price VALUES (1, 'tea', 250)",
                "INSERT INTO notice VALUES (1)",
            ]
        )
        nodes.wait_for(SITE, lambda: shop.execute("SELECT * FROM notice"))
        shop.run([READINGS.format(1, 5), "SCATTER reading TO 0", "GATHER price FROM 0"])
        if release.level >= 4:
            shop.execute("CHECKPOINT")

        nodes.kill(HUB)
        changes = ["UPDATE reading SET value = -1 WHERE value = 1", "DELETE FROM reading WHERE value IN (2, 7)"]
        shop.run([READINGS.format(6, 20), *changes, "INSERT INTO till VALUES (1)"])
        on_site = shop.answers(SCRIPTS)
        nodes.kill(SITE)

        nodes.start(HUB)
        nodes.wait_ready(HUB)
        hub = nodes.connect(HUB)
        hub.run(
            [
                "ALTER TABLE notice ADD body text DEFAULT 'added'",
                "INSERT INTO notice VALUES (2, 'missed')",
                "INSERT INTO price VALUES (1, 'milk', 120)",
            ]
        )
        on_hub = hub.answers(SCRIPTS)
    for path in [*Path().rglob("*.crt"), *Path().glob("ca.key")]:  # They would expire, so the tests issue new ones.
        path.write_bytes(b"")
    return {"level": release.level, "nodes": nodes.configurations, "answers": [on_hub, on_site]}
