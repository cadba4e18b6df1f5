"""No function expands a large value into many objects in one step, unless it has announced their size.

The watchdog stops a statement only at a yield point. The test therefore measures the growth between two yield points.
A step may double the memory that the watchdog has seen, and copy the value a few times.
"""

import re
import tracemalloc
from contextlib import closing

import pytest

import exdbsql as exdb
from exdbsql.schema.memory.size_limits import MEMORY_CHECKS, SMALL
from exdbsql.schema.threads.preemption import add_check, remove_check
from exdbsql.session.limits.watchdog import StatementTooLarge

LENGTH = SMALL + 4000
MOST_COPIES = 6
STOP_BYTES = 40 * LENGTH
EXTENSIONS = ("hstore", "ltree", "cube", "vector", "pg_trgm", "citext", "unaccent", "fuzzystrmatch")

# An expression, and the text for its $. The part between « and » is repeated, with a new number for each #.
CASES = r"""
$::text[]                                   {«ab,»a}
$::int[]                                    {«300,»1}
$::text[]                                   {«"ab",»null}
$::text[]                                   {{«ab, »a}}
$::text[]                                   {{"«ab»"}}
$::text[]                                   {{«ab»}}
$::text[]                                   {"«ab\\»"}
$::text[]                                   «[1]»={a}
$::box[]                                    {«1,2,3,4;»1,2,3,4}
$::pair                                     («ab»,b)
$::pair                                     ("«ab»",b)
$::pair                                     («ab\\»,b)
$::pair                                     ("«ab""»",b)
$::pair                                     («ab,»)
$::numrange                                 [«11»,)
$::numrange                                 ["«11\1»",)
$::int4multirange                           {«[1,2),»[1,2)}
$::int4multirange                           {[«11»,)}
$::tsvector                                 «a# »
$::tsvector                                 a:«11,»1
$::tsvector                                 '«ab''»'
$::tsvector                                 «ab\c»
$::tsquery                                  «ab&»a
$::tsquery                                  '«ab''»'
$::tsquery                                  «!(»a
$::hstore                                   «#=>b,»a=>b
$::hstore                                   a=>"«ab\\»"
$::hstore                                   a=>«ab»
$::ltree                                    «ab.»a
$::lquery                                   «ab.»a
$::lquery                                   «ab|»a
$::ltxtquery                                «ab&»a
$::json                                     [«11,»1]
$::jsonb                                    [«1.5,»1]
$::jsonb                                    [«300,»1]
$::jsonb                                    [«{"a":1},»1]
$::jsonb                                    [«{},»1]
$::jsonpath                                 $«.ab»
$::jsonpath                                 $[«11,»1]
$::jsonpath                                 $."«ab\n»"
$::xml                                      «<a/>»
$::xml                                      <a>«ab&amp;»</a>
$::xml                                      <a «a#="" »/>
$::sparsevec                                {«1:1,»1:1}/5
$::cube                                     («11,»1)
$::point                                    («11,»1)
$::path                                     («(1,2),»(1,2))
$::polygon                                  «11,12,»1,2
$::pg_snapshot                              10:20:«11,»12
$::int2vector                               «11 »
$::oidvector                                «11 »
$::varbit                                   «10»
$::bytea                                    «ab\\»
$::bytea                                    \x«ab »
$::inet                                     «11.»1
$::inet                                     «11:»1
$::macaddr                                  «11:»1
$::uuid                                     «1111-»1
$::money                                    «11,»1
$::numeric                                  «11_»1
$::int                                      «11_»1
$::float8                                   «11e»1
$::timestamptz                              «11 »
$::date                                     «ab-»
$::timetz                                   «11:»
$::regclass                                 «ab.»a
$::regtype                                  «ab »a
$::regprocedure                             f(«ab,»a)
$::aclitem                                  «ab»=r/a
$::citext = 'a'                             «Жж »
string_to_array($, ',')                     «ab,»
string_to_array($, null)                    «жж»
regexp_split_to_array($, ',')               «ab,»
regexp_replace($, ',', 'x', 'g')            «ab,»
regexp_replace('a', 'a', $)                 «ab\&»
regexp_count($, ',')                        «ab,»
(SELECT count(*) FROM regexp_matches($, ',', 'g'))  «ab,»
'a' ~ $                                     «ab»
'a' ~ $                                     «a|»
'a' ~ $                                     [«ab»]
'a' LIKE $                                  «ab%»
'a' LIKE $                                  «a_»
'a' ILIKE $                                 «ab\%»
'a' SIMILAR TO $                            «a%»
like_escape($, '!')                         «жж»
translate($, 'a', 'ж')                      «ab »
initcap($)                                  «ab »
initcap($ COLLATE "C")                      «ab »
format($)                                   «ab%%»
unistr($)                                   «ab\\»
quote_literal($)                            «ab'»
parse_ident($)                              «ab.»a
encode(convert_to($, 'utf8'), 'escape')     «abж»
encode(convert_to($, 'utf8'), 'base64')     «ab»
decode($, 'escape')                         «ab\\»
decode($, 'base64')                         «YWJj »
decode($, 'hex')                            «ab »
to_char(now(), $)                           «DD »
to_char(now(), $)                           "«ab\"»"
to_date('1', $)                             «DD »
to_number('1', $)                           «9,»
to_number($, '9')                           «1,»
to_json($)                                  «ab"»
json_strip_nulls($::json)                   [«11,»1]
json_array_length($::json)                  [«11,»1]
jsonb_pretty($::jsonb)                      [«11,»1]
to_tsvector($)                              «ab cd »
to_tsvector($)                              «ab-»a
to_tsvector($)                              «ab.»a
to_tsvector($)                              «жж,»
plainto_tsquery($)                          «ab cd »
phraseto_tsquery($)                         «ab cd »
websearch_to_tsquery($)                     "«ab cd »"
to_tsquery($)                               «ab&»a
ts_headline($, 'ab')                        «ab cd »
ts_headline('a', 'a', $)                    StartSel='«ab''»'
$ @@ 'ab'::tsquery                          «ab cd »
similarity($, 'a')                          «ab »
similarity($, 'a')                          «жж »
show_trgm($)                                «ab»
word_similarity('a', $)                     «ab »
unaccent($)                                 «abé»
soundex($)                                  «ab»
dmetaphone($)                               «ab»
levenshtein($, 'a')                         «ab»
has_table_privilege('pg_class', $)          «ab,»
set_config('DateStyle', $, true)            «iso,»iso
set_config('search_path', $, true)          «ab,»a
pg_size_bytes($)                            «11 »
upper($)                                    «abж»
quote_ident($)                              «ab"»
split_part($, ',', -1)                      «ab,»
metaphone($, 4)                             «ab»
xmlelement(name a, $)                       «ab<»
$::xml                                      <!DOCTYPE a [<!ENTITY b "c">]><a>«cd&b;»</a>
$ IS JSON WITH UNIQUE KEYS                  {«"#":11,»"a":1}
now() AT TIME ZONE $                        «ab+1»
to_regclass($)                              «ab.»a
to_regtype($)                               «ab.»a
to_regprocedure($)                          f(«ab,»a)
$::regconfig                                «ab.»a
$::lquery                                   «ab_»a
replace('a'::citext, $::citext, 'a')        «ab,»
"""


def text_of(template, length):
    start, part, end = re.split("[«»]", template)
    count = length // len(part.replace("#", "1000"))
    return start + "".join(part.replace("#", str(1000 + number)) for number in range(count)) + end


class Steps:
    """Finds the largest growth between two yield points, beyond twice the announced size. It stops a large statement."""

    def __init__(self):
        self.largest = self._allowed = self._start = 0
        self._has_stopped = False

    def __call__(self, announced=0):
        size = self.measure()
        self._allowed = max(self._allowed, size + 2 * announced)
        if size + announced > STOP_BYTES and not self._has_stopped:
            self._has_stopped = True
            raise StatementTooLarge

    def measure(self):
        size, peak = tracemalloc.get_traced_memory()
        self.largest, self._start = max(self.largest, peak - max(2 * self._start, self._allowed)), size
        tracemalloc.reset_peak()
        return size


@pytest.fixture(scope="module")
def connection():
    with closing(exdb.connect()) as made:
        made.autocommit = True
        for extension in EXTENSIONS:
            made.execute(f"CREATE EXTENSION {extension}")
        made.execute("CREATE TYPE pair AS (a text, b text)")
        yield made


def run(connection, expression, text):
    """The value may be invalid, but the expression must be valid."""
    try:
        connection.execute(f"SELECT ({expression.replace('$', '(?::text)')}) IS NULL", (text,)).fetchall()
    except exdb.Error as error:
        assert error.sqlstate != "XX000" and (error.sqlstate != "42883" or "::reg" in expression)


@pytest.mark.parametrize("case", [re.sub("  +", "  ", line) for line in CASES.strip().splitlines()])
def test_no_step_expands_a_value_without_a_check(connection, case):
    expression, template = case.split("  ")
    run(connection, expression, text_of(template, 12))  # loads the modules
    text, steps = text_of(template, LENGTH), Steps()
    MEMORY_CHECKS.append(steps)
    add_check(steps)
    tracemalloc.start()
    try:
        run(connection, expression, text)
        steps.measure()
    finally:
        tracemalloc.stop()
        remove_check(steps)
        MEMORY_CHECKS.remove(steps)
    copies = steps.largest / len(text.encode())
    assert copies < MOST_COPIES


@pytest.mark.parametrize(
    "expression",
    [
        "? || repeat('a', 5000000)",
        "concat(?::text, repeat('a', 5000000))",
        "lpad(?, 5000000)",
        "format('%5000000s', ?::text)",
        "format('%s%s', ?::text, repeat('a', 5000000))",
        "format(? || '%5000000s', 'a')",
        "(SELECT string_agg(x, '') FROM (VALUES (?::text), (repeat('a', 5000000))) v(x))",
        "repeat(? || repeat('a', 99), 50000)",
        "replace('b' || repeat('a', 5000000), 'b', ?)",
    ],
)
def test_a_computed_text_counts_with_its_widest_character(expression):
    with closing(exdb.connect()) as limited:
        limited.autocommit = True
        limited.execute("SET work_mem = '18MB'")
        query = f"SELECT length({expression}) >= 5000000"
        assert limited.execute(query, ("b",)).fetchone() == (True,)
        for statement in (query, ("\N{BOMB}",)), (query.replace("?", "'\N{BOMB}'"),):
            with pytest.raises(exdb.Error) as raised:
                limited.execute(*statement)
            assert raised.value.sqlstate == "53200"
