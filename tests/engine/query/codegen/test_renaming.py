"""Renaming tables, columns, aliases, variables and labels changes neither answers nor compiled source."""

import builtins
import keyword
import re
from contextlib import closing
from pathlib import Path
from random import Random

import pytest
import sqlglot
from sqlglot import exp
from sqlglot.tokens import TokenType

import exdbsql
from exdbsql.engine.query.codegen.namespace import Namespace
from tests.engine.query import golden

SCRIPTS = sorted((Path(__file__).parents[1] / "golden").glob("*.txt"))
SHORT = {"update", "delete", "merge", "on_conflict", "constraints", "joins", "grouping_sets", "recursive", "windows"}

PYTHON = [*keyword.kwlist, *dir(builtins)]
PUNCTUATION = ["{0}", "{", "}", "{0!r:.1}+str(6*7)", "it's", 'a"b', "'''", "\\", "a\nb", "# c", "a, b", ":=", "txn.x"]
PUNCTUATION += ["%s", "?", ":a", "$1", "1", " ", "--", "/*", ";", "(", "*", "select", "NULL"]
NORMALISED = ["\ufb01", "fi", "\uff501", "p\xb9", "\uff54xn", "\xe9", "e\u0301", "\xb5", "\u03bc", "\U0001f600"]


def statements(script):
    """The text and the parameter suffix of each statement other than EXPLAIN."""
    for _, lines in golden._blocks(script.read_text()):
        sql, separator, values = "\n".join(line[2:] for line in lines).partition(" ; ")
        if sql and not sql.upper().startswith("EXPLAIN"):
            yield sql, separator + values


def renamable(texts):
    """For each text, the (start, end, name) of the identifiers that the script itself defines.

    A name stays if the script also uses it as a function, a keyword, a JSON key or a sequence, or if it
    follows a number without a space.
    """
    defined, kept, places = set(), set(), []
    for sql in texts:
        found = {}
        places.append(found)
        try:
            tree = sqlglot.parse_one(sql, read="postgres")
        except sqlglot.errors.SqlglotError, RecursionError:
            tree = exp.Command()
        if (
            isinstance(tree, exp.Command)
            or re.search(r"json|table_digest|nextval|\b\d+[a-zA-Z_]", sql)
            and not isinstance(tree, exp.Create)
        ):
            kept.update(re.findall(r"\w+", sql.lower()))
            continue
        for node in tree.find_all(exp.Identifier):
            if "start" in node.meta:
                name = node.name if node.quoted else node.name.lower()
                found[node.meta["start"]] = (node.meta["start"], node.meta["end"] + 1, name)
                declares = isinstance(node.parent, (exp.ColumnDef, exp.TableAlias, exp.Alias))
                if declares or isinstance(tree, exp.Create) and isinstance(node.parent, exp.Table):
                    defined.add(name)
        tokens = sqlglot.tokenize(sql, read="postgres")
        kept.update(t.text.lower() for t in tokens if t.start not in found and t.token_type != TokenType.STRING)
    return [sorted(place for place in found.values() if place[2] in defined - kept) for found in places]


def renamed(sql, places, names):
    for start, end, name in reversed(places):
        sql = sql[:start] + '"' + names[name].replace('"', '""') + '"' + sql[end:]
    return sql


def answer(session, text):
    """The rows, the count or the SQLSTATE of a statement."""
    lines = golden._output(session, ["> " + text])
    return lines[0].split(":")[0].split()[:2] if lines and re.match(r"(error|count) \d", lines[0]) else lines[1:]


@pytest.fixture
def compiled(monkeypatch):
    """The source and the listing of every function that is compiled."""
    found, function = [], Namespace.function

    def recording(self, name, lines, **fixed):
        found.append(("\n".join(lines), self.listing(lines)))
        return function(self, name, lines, **fixed)

    monkeypatch.setattr(Namespace, "function", recording)
    return found


def check(script, seeds, compiled):
    texts = list(statements(script))
    places = renamable([sql for sql, _ in texts])
    old = sorted({name for found in places for _, _, name in found})
    session = golden.Session()
    expected = [answer(session, sql + values) for sql, values in texts]
    sources = {source for source, _ in compiled}
    harvested = re.findall(r"[A-Za-z_]\w*", " ".join(text for pair in compiled for text in pair))
    for seed in seeds:
        random, names = Random(f"{script.stem} {seed}"), {}
        taken = set(re.findall(r"\w+", " ".join(sql for sql, _ in texts).lower()))
        for name in old:
            while name not in names:
                new = random.choice(random.choice([harvested or PYTHON] * 3 + [PYTHON, PUNCTUATION, NORMALISED]))
                if new not in taken:
                    taken.add(new)
                    names[name] = new
        session = golden.Session()
        for (sql, values), found, wanted in zip(texts, places, expected, strict=True):
            compiled.clear()
            text = renamed(sql, found, names) + values
            assert answer(session, text) == wanted, f"seed {seed}: {text}"
            assert {source for source, _ in compiled} <= sources, f"seed {seed}: {text}"
    return old


@pytest.mark.sampled
@pytest.mark.parametrize("script", [s for s in SCRIPTS if s.stem in SHORT], ids=lambda path: path.stem)
def test_some_scripts(script, compiled):
    assert len(check(script, range(2), compiled)) >= 3


@pytest.mark.soak
@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.stem)
def test_every_script(script, compiled):
    check(script, range(2, 5), compiled)


ROUTINE = """CREATE FUNCTION {f}({n} int, OUT {result} text) LANGUAGE plpgsql AS $body$ <<{block}>>
DECLARE {total} int := 0; {row} {table}; {record} record; {list} int[]; {cursor} CURSOR ({low} int) FOR SELECT {low} AS {column};
BEGIN
  <<{loop}>> FOR {i} IN 1..{n} LOOP
    FOR {record} IN {cursor}({i}) LOOP CONTINUE {loop} WHEN {record}.{column} = 2; END LOOP;
    {list}[{i}] := {i};
    {row}.{column} := {block}.{total} + {list}[{i}];
    INSERT INTO {table} VALUES ({row}.{column}) RETURNING * INTO {record};
    {total} := {record}.{column};
  END LOOP;
  RAISE EXCEPTION USING MESSAGE = {text};
EXCEPTION WHEN others THEN
  CASE SQLERRM WHEN {text} THEN {result} := {total} || SQLSTATE; END CASE;
END $body$"""


def test_variables_labels_and_bodies(compiled):
    def sources(names):
        quoted = {key: '"' + name.replace('"', '""') + '"' for key, name in names.items()}
        quoted["text"] = "'" + names["text"].replace("'", "''") + "'"
        compiled.clear()
        with closing(exdbsql.connect()) as con:
            con.execute("CREATE TABLE {table} ({column} int)".format(**quoted))
            con.execute(ROUTINE.format(**quoted))
            assert con.execute("SELECT public.{f}(3)".format(**quoted)).fetchall() == [("4P0001",)], names
        return {source for source, _ in compiled}

    keys = sorted(set(re.findall(r"{(\w+)}", ROUTINE)))
    expected = sources({key: f"plain_{key}" for key in keys})
    harvested = sorted(set(re.findall(r"[A-Za-z_]\w*", " ".join(expected))))
    taken = {"$1", *re.findall(r"\w+", ROUTINE.lower())}
    for seed, pool in enumerate([harvested, harvested, PYTHON, PUNCTUATION + NORMALISED, PUNCTUATION]):
        names = Random(seed).sample([name for name in pool if name not in taken], len(keys))
        assert sources(dict(zip(keys, names, strict=True))) <= expected, names
