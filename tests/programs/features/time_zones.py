"""Checks that read the time zone, with writes and DDL in several zones."""

from ..generator import feature

ZONES = ("UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata")
CHECKS = (
    "day = at::date",
    "at >= day",
    "extract(hour FROM at) <> 22",
    "date_trunc('day', at) = day",
    "to_char(at, 'DD') <> '01'",
    "at < timestamp '2024-05-03'",
)


def _step(g, checks):
    moment, name = f"'2024-05-02 {g.choice(['00:30', '12:00', '23:30'])}'", g.name("z")
    options = {
        f"SET TIME ZONE '{g.choice(ZONES)}'": 5,
        f"INSERT INTO zoned (id, at, day) VALUES ({g.new_keys()}, {moment}, '2024-05-02')": 6,
        f"UPDATE zoned SET id = -id WHERE id % 2 = {g.randrange(2)}": 2,
        f"UPDATE zoned SET at = {moment}": 1,
        f"ALTER TABLE zoned ADD CONSTRAINT {name} CHECK ({g.choice(CHECKS)}){g.maybe(' NOT VALID')}": 2,
        f"ALTER TABLE zoned {g.choice(['VALIDATE', 'DROP'])} CONSTRAINT {g.choice(checks)}": 1,
        f"ALTER TABLE zoned ADD {name} integer DEFAULT 1 CHECK ({name} > 0)": 1,
        f"ALTER TABLE zoned ADD {name} date DEFAULT '2024-05-02' CHECK ({name} <= at)": 1,
        f"CREATE INDEX ON zoned (id) WHERE {g.choice(CHECKS)}": 1,
    }
    [step] = g.choices(list(options), options.values())
    checks += [name] * ("ADD CONSTRAINT" in step)
    return step


@feature(0.3, in_transaction=False)
def check_in_time_zones(g):
    """The table does not remain, because no single zone could restore its rows from pg_dump."""
    checks, key = ["zoned_check"], g.maybe(" PARTITION BY RANGE (id)", 0.3)
    check = f"CONSTRAINT zoned_check CHECK ({g.choice(CHECKS)})"
    yield from ("RESET ROLE", f"CREATE TABLE zoned (id integer PRIMARY KEY, at timestamptz, day date, {check}){key}")
    if key:
        yield "CREATE TABLE zoned_low PARTITION OF zoned FOR VALUES FROM (MINVALUE) TO (0)"
        yield "CREATE TABLE zoned_high PARTITION OF zoned DEFAULT"
    yield from (_step(g, checks) for _ in range(14))
    if g.is_disrupted:
        yield g.choice(["\\kill 0 1 2", "\\dump exdbsql"])
    yield from (
        f"SET TIME ZONE '{g.choice(ZONES)}'",
        "UPDATE zoned SET day = day",
        "DROP TABLE zoned",
        "RESET TimeZone",
    )
