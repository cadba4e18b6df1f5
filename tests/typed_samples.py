"""Sample values, as text, of every type that a folder of `exdbsql.extensions` provides, and tables of them."""

from exdbsql.schema.extensions.manifests import manifests
from exdbsql.schema.types.registry import TYPES

_RANGES = {
    "int4": ["[1,5)", "(,-3]", "empty", "(,)"],
    "int8": ["[1,9000000000]", "[0,)"],
    "num": ["[1.50,2.5]", "(-1e3,)", "[0,Infinity)"],
    "date": ["[2024-02-28,2024-03-01]", "[-infinity,2000-01-01)"],
    "ts": ['["2024-01-01 10:00","2024-01-01 11:00:00.5")', "(2000-01-01,infinity]"],
    "tstz": ['["2024-01-01 10:00+02","2024-01-02 00:00-05"]', "empty"],
}
SAMPLES = {
    "bit": ["1010", "X7"],
    "varbit": ["", "0", "101100111", "xFf0"],
    "timetz": ["04:05:06.789-08", "00:00+15:59:59", "4:05 PM PST", "24:00Z"],
    "point": ["(1.5,-2)", "(NaN,Infinity)"],
    "box": ["(3,4),(1,2)", "(0,0),(-1e+300,0)"],
    "lseg": ["[(1,2),(3,4.5)]", "0,0,NaN,1"],
    "line": ["{1,-1,0.5}", "(0,0),(0,1)", "{NaN,1,1}"],
    "path": ["[(1,2),(3,4)]", "((0,0),(1,NaN),(2,0))"],
    "polygon": ["((0,0),(1,1.5),(2,0))", "1,2"],
    "circle": ["<(1,2),3.5>", "0,0,NaN"],
    "macaddr": ["08:00:2b:01:02:03", "FFFF.FFFF.FFFF"],
    "macaddr8": ["08:00:2b:01:02:03:04:05", "08002b-010203"],
    "money": ["$1,234.50", "-92233720368547758.08", "0"],
    "xml": ['<a b="é">x &amp; y</a>', "text<b/>", '<?xml version="1.0" standalone="yes"?><a/>'],
    "cube": ["(1, 2),(3, -4.5)", "(0, 1e300)", "()", "(NaN)"],
    "earth": ["(6378168, 0, 0)", "(0, -6378168)"],
    "pg_lsn": ["0/0", "16/B374D848", "FFFFFFFF/FFFFFFFF"],
    "citext": ["Straße", "", 'A "b",\t\\N\n'],
    "hstore": ['a=>1, "b c"=>NULL', "", r'"é\"\\"=>"x,y", n=>"NULL"'],
    "ltree": ["Top.a_b.é", ""],
    "jsonpath": ['strict $."a"[*]?(@ > 1)'],
    "lquery": ["a.*{1,}.!b@|c*"],
    "ltxtquery": ["a & !(b%|c)"],
    **{name: ["3:3:", "3:9:4,7"] for name in ("pg_snapshot", "txid_snapshot")},
    "regconfig": ["english", "simple"],
    "regdictionary": ["unaccent"],
    "tsvector": ["fat:2,4A 'it''s':3 é", "", r"'a\\b' cat:16383B"],
    "tsquery": ["fat & !(rat:*AB | cat)", "a <2> b <-> 'it''s'", ""],
    "vector": ["[1,2.5,-3]", "[0.1,1e-10,3e38]"],
    "halfvec": ["[1,2.5,-3]", "[0.1,0,65504]"],
    "sparsevec": ["{1:1.5,3:-2}/5", "{}/5"],
    **{f"{prefix}range": texts for prefix, texts in _RANGES.items()},
    **{f"{prefix}multirange": ["{}", f"{{{texts[0]},{texts[1]}}}"] for prefix, texts in _RANGES.items()},
}
MODIFIERS = {"bit": "(4)", "varbit": "(12)", "timetz": "(3)", "vector": "(3)", "halfvec": "(3)", "sparsevec": "(5)"}


def definitions():
    """The types that a column can have."""
    return [one for manifest in manifests() for one in TYPES.load(manifest) if one.conversions is not None]


def create_extensions(con):
    for manifest in manifests():
        if manifest.version is not None and manifest.types:
            con.execute(f'CREATE EXTENSION IF NOT EXISTS "{manifest.name}" CASCADE')


NAMES = [one.short_name for one in definitions()]


def create(con, kind="", *, with_copies=True):
    """A full table t_NAME and an empty table u_NAME for each type, and a table of composite values."""
    con.autocommit = True
    create_extensions(con)
    for name in NAMES:
        declared = name + MODIFIERS.get(name, "")
        con.execute(f"CREATE DOMAIN d_{name} AS {declared}")
        key = f"v {declared} PRIMARY KEY" if TYPES.by_short_name[name].has_order else f"v {declared}"
        con.execute(f"CREATE {kind} TABLE t_{name} ({key}, a {declared}[], d d_{name})")
        rows = [(text, [text, None], text if n else None) for n, text in enumerate(SAMPLES[name])]
        con.executemany(f"INSERT INTO t_{name} VALUES (?, ?, ?)", rows)
    con.execute(f"CREATE TYPE everything AS ({', '.join(f'f_{name} d_{name}' for name in NAMES)})")
    con.execute(f"CREATE {kind} TABLE t_row (id int PRIMARY KEY, v everything)")
    con.execute("INSERT INTO t_row VALUES (1, ?)", [tuple(SAMPLES[name][0] for name in NAMES)])
    for name in [*NAMES, "row"] if with_copies else ():
        con.execute(f"CREATE TABLE u_{name} (LIKE t_{name})")


def texts(con, prefix="t"):
    query = "SELECT x::text FROM {}_{} x"
    return {name: sorted(con.execute(query.format(prefix, name))) for name in [*NAMES, "row"]}
