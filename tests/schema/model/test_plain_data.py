"""The stored form of a definition follows from its fields, so a new or a moved field must fail here."""

import json

import pytest

from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.model.entries.wire import table_to_wire
from exdbsql.schema.model.objects.partitions import Bound, Unbounded
from exdbsql.schema.model.objects.plain_data import fields_to_wire, from_wire, to_wire
from exdbsql.schema.model.objects.routines import Argument, Routine
from exdbsql.schema.model.objects.table import Check, Exclusion, ForeignKey, ReferentialAction, Sequence, UniqueKey
from exdbsql.schema.types.domain_types import DomainCheck
from exdbsql.schema.types.sql_types import BIGINT

FORMS = [
    (Exclusion(operators=("=",), deferrable=True), [["="], True, False]),
    (UniqueKey(name="k", columns=("a",), nulls_not_distinct=True), ["k", ["a"], False, False, True, False, []]),
    (
        ForeignKey(name="f", columns=("a",), parent="p", on_delete=ReferentialAction.SET_NULL, deferrable=True),
        ["f", ["a"], "p", [], "SET NULL", "NO ACTION", [], False, True, False, True],
    ),
    (
        Sequence(id=7, name="s", type=BIGINT, start=3, increment=2, minimum=0, maximum=9, owned_by=("t", "a")),
        [7, "s", "bigint", 3, 2, 0, 9, 1, False, ["t", "a"]],
    ),
    (Bound(kind="range", lower=(Unbounded.MINVALUE,), upper=("1",)), ["range", [], [-1], ["1"], 0, 0]),
    (
        Routine(name="f", arguments=(Argument("a", "text"),), cost=1),
        {"name": "f", "arguments": [{"name": "a", "type": "text"}], "cost": 1},
    ),
]


@pytest.mark.parametrize(("definition", "packed"), FORMS)
def test_stored_form(definition, packed):
    encode = to_wire if isinstance(packed, dict) else fields_to_wire
    assert json.dumps(encode(definition)) == json.dumps(packed)
    assert repr(from_wire(type(definition), packed)) == repr(definition)


@pytest.mark.parametrize("packed", [None, ["c", "a"], ["c", "a", True, True], ["c", 1, True], {"other": "c"}])
def test_malformed_data_is_refused(packed):
    with pytest.raises((KeyError, TypeError, ValueError)):
        DomainCheck.from_wire(packed)
    with pytest.raises((KeyError, TypeError, ValueError)):
        from_wire(Check, [*packed, False] if isinstance(packed, list) else packed)


@pytest.mark.parametrize("mark", [[], ["session zone"]])
def test_stored_form_of_a_check(mark):
    check, packed = DomainCheck("c", "a > 0", uses_session_zone=bool(mark)), ["c", "a > 0", True, *mark]
    assert (check.to_wire(), DomainCheck.from_wire(packed)) == (packed, check)


def test_only_a_key_with_include_stores_that_field():
    (statement,) = parse_ddl("CREATE TABLE t (a int PRIMARY KEY, b int UNIQUE, UNIQUE (b) INCLUDE (a))")
    primary, uniques = table_to_wire(statement.table)[4:6]
    assert [key[6:] for key in (primary, *uniques)] == [[], [], [["a"]]]
