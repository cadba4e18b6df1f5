"""XML input reads no file and expands no entity without bound. transcripts/xml.jsonl compares it with PostgreSQL."""

import pytest

import exdbsql


def stored(con, text):
    return con.execute("SELECT ?::xml::text", [text]).fetchone()[0]


@pytest.mark.parametrize(
    "template",
    [
        '<!DOCTYPE a [<!ENTITY e SYSTEM "{}">]><a>&e;</a>',
        '<!DOCTYPE a [<!ENTITY % e SYSTEM "{}"> %e;]><a/>',
        '<!DOCTYPE a SYSTEM "{}"><a/>',
    ],
)
def test_an_external_entity_is_not_read(con, tmp_path, template):
    (file := tmp_path / "entity").write_text("<malformed")  # Reading it would fail the check.
    text = template.format(file.as_uri())
    assert stored(con, text) == text


@pytest.mark.parametrize("body", ["<a>&e30;</a>", '<a b="&e30;"/>'])
def test_entities_expand_only_up_to_a_bound(con, body):
    entities = "".join(f'<!ENTITY e{n + 1} "{f"&e{n};" * 10}">' for n in range(30))
    with pytest.raises(exdbsql.DataError, match="more than 4 MiB") as caught:
        stored(con, f'<!DOCTYPE a [<!ENTITY e0 "{"x" * 100}">{entities}]>{body}')
    assert caught.value.sqlstate == "2200N"


@pytest.mark.parametrize("ampersand", ["&", "&#38;"])
@pytest.mark.parametrize("use", ["]><a>&many;</a>", '<!ATTLIST a b CDATA "&many;">]><a/>'])
def test_the_bound_is_below_that_of_any_expat(con, ampersand, use):
    def document(copies):
        return f'<!DOCTYPE a [<!ENTITY many "{f"{ampersand}one;" * copies}"><!ENTITY one "{"é" * 5000}">{use}'

    assert stored(con, document(200)) == document(200)
    with pytest.raises(exdbsql.DataError, match="more than 4 MiB"):
        stored(con, document(500))


def test_entities_cannot_refer_to_themselves(con):
    with pytest.raises(exdbsql.DataError, match="recursive"):
        stored(con, '<!DOCTYPE a [<!ENTITY e "&f;"><!ENTITY f "&e;">]><a>&e;</a>')


def test_entities_are_nested_only_up_to_a_bound(con):
    entities = "".join(f'<!ENTITY e{n} "&e{n + 1};">' for n in range(50_000))
    with pytest.raises(exdbsql.DataError, match="1000 entities"):
        stored(con, f"<!DOCTYPE a [{entities}]><a>&e0;</a>")


def test_deep_elements(con):
    assert stored(con, text := "<a>" * 100_000 + "</a>" * 100_000) == text


@pytest.mark.parametrize(
    "call", ["xpath('/a', '<a/>')", "xpath_exists('/a', '<a/>')", "query_to_xml('', true, true, '')"]
)
def test_what_is_missing_is_named(con, call):
    with pytest.raises(exdbsql.NotSupportedError, match=call.partition("(")[0]):
        con.execute(f"SELECT {call}")


@pytest.mark.parametrize(
    ("sql", "name"), [("xmlelement(name a)", "XMLELEMENT"), ("'<a/>'::xml IS NOT DOCUMENT", "IS DOCUMENT")]
)
def test_missing_syntax_is_named(con, sql, name):
    with pytest.raises(exdbsql.NotSupportedError, match=name):
        con.execute(f"SELECT {sql}")
