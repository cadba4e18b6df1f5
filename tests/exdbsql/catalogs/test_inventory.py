"""exdbsql has PostgreSQL's system relations, types, system functions and settings, except for differences.toml."""

import tomllib
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

DIFFERENCES = tomllib.loads(Path(__file__).with_name("differences.toml").read_text(encoding="utf-8"))["difference"]
SYSTEM = "pg_class c JOIN pg_namespace n ON n.oid = relnamespace AND nspname IN ('pg_catalog', 'information_schema')"
SYSTEM_FUNCTION = (
    "^(_?pg_|has_|txid_|to_reg|current_|inet_(client|server)_|acl(default|explode|contains)|brin_(de)?summarize|gin_clean)"
    "|^(format_type|makeaclitem|row_security_active|set_config|version|mxid_age|(col|obj|shobj)_description)$"
)
"""The names of the functions in sections 9.26, 9.27 and 28.2 of PostgreSQL's manual."""

# Each query returns a name and its properties. initdb assigns the OIDs above 10000, so they vary between installations.
INVENTORIES = {
    "relations": f"""
        SELECT relname, nspname, relkind, relisshared, has_table_privilege('public', c.oid, 'SELECT'),
            least(c.oid::int, 10000), least(reltype::int, 10000)
        FROM {SYSTEM} WHERE relkind IN ('r', 'v')""",
    "columns": f"""
        SELECT relname || '.' || attname, attnum, format_type(atttypid, NULL), attnotnull
        FROM {SYSTEM} JOIN pg_attribute ON attrelid = c.oid WHERE relkind IN ('r', 'v') AND attnum > 0""",
    "types": """
        SELECT typname, typnamespace::regnamespace::text, least(oid::int, 10000), least(typarray::int, 10000), typlen,
            typtype, typcategory, typalign, typstorage
        FROM pg_type WHERE typrelid = 0 AND typname !~ '^_'""",
    "functions": f"""
        SELECT DISTINCT proname FROM pg_proc WHERE proname ~ '{SYSTEM_FUNCTION}'
        AND proname !~ '_(in|out|recv|send)$|^pg_lsn_'""",
    "settings": "SELECT name, vartype, unit FROM pg_settings",
}


def patterns(subject):
    return [word for entry in DIFFERENCES for word in entry.get(subject, "").split()]


@pytest.mark.sampled
@pytest.mark.parametrize("subject", INVENTORIES)
def test_each_difference_has_a_reason_and_each_reason_a_difference(ours, theirs, subject):
    own, other = ({name: rest for name, *rest in con.execute(INVENTORIES[subject])} for con in (ours, theirs))
    found = {
        ("-" if name not in own else "+" if name not in other else "~") + name: (own.get(name), other.get(name))
        for name in sorted(own | other)
        if own.get(name) != other.get(name)
    }
    explained = {word: {one for one in found if fnmatchcase(one, word)} for word in patterns(subject)}
    unexplained = sorted(found.keys() - set().union(*explained.values()))
    assert not unexplained, " ".join(one + str(found[one]) * one.startswith("~") for one in unexplained)
    assert [word for word, matches in explained.items() if not matches] == [], "stale entries"


def test_the_list_is_well_formed():
    for entry in DIFFERENCES:
        assert entry["reason"]
        assert {"reason"} < entry.keys() <= {"reason", *INVENTORIES}


@pytest.mark.sampled
def test_results_have_the_types_of_postgresql(ours, theirs):
    listed = f"SELECT nspname, relname FROM {SYSTEM} WHERE relkind IN ('r', 'v')"
    different = {}
    for schema, name in theirs.execute(listed).fetchall():
        own, other = (con.execute(f"SELECT * FROM {schema}.{name} LIMIT 0").description for con in (ours, theirs))
        pairs = zip(own[: len(other)], other, strict=True)
        different |= {f"~{name}.{b.name}": (a.type_code, b.type_code) for a, b in pairs if a.type_code != b.type_code}
    assert {name: types for name, types in different.items() if name not in patterns("columns")} == {}
