"""A lazy dataclass behaves like a dataclass, at the first call of a method and at later ones."""

import copy
import inspect
from dataclasses import FrozenInstanceError, astuple, dataclass, field, replace
from itertools import product

import pytest

from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

USES = [
    lambda cls: astuple(cls(1, note="x")),
    lambda cls: cls(),
    lambda cls: cls(-1),
    lambda cls: repr(cls(1)).partition(" at ")[0],
    lambda cls: (cls(1) == cls(1, [2]), cls(1) == cls(2), cls(1) == cls.__base__(1)),
    lambda cls: hash(cls(1)) == hash((1, "")),
    lambda cls: cls(1).items is cls(1).items,
    lambda cls: setattr(cls(1), "number", 2),
    lambda cls: delattr(cls(1), "number"),
    lambda cls: astuple(copy.deepcopy(replace(cls(1), items=[2]))),
    lambda cls: (cls.__match_args__, cls.__slots__),
]


def declare(decorator):
    @decorator
    class Base:
        number: int
        note: str = field(default="", kw_only=True, repr=False)

        def __post_init__(self):
            if self.number < 0:
                raise ValueError

    @decorator
    class Child(Base):
        items: list = field(default_factory=list, compare=False)

    return Child


def outcome(use, cls):
    try:
        return use(cls)
    except (TypeError, ValueError, FrozenInstanceError) as error:
        return type(error)


@pytest.mark.parametrize("flags", list(product([False, True], repeat=4)))
def test_it_agrees_with_a_dataclass(flags):
    options = dict(zip(("frozen", "eq", "repr", "unsafe_hash"), flags, strict=True))
    lazy, standard = declare(lazy_dataclass(**options)), declare(dataclass(slots=True, **options))
    assert [outcome(use, lazy) for use in USES * 2] == [outcome(use, standard) for use in USES * 2]


@pytest.mark.parametrize("frozen", [False, True])
@pytest.mark.parametrize("default", [{}, {"default": 5}, {"default_factory": list}])
@pytest.mark.parametrize("options", [{}, {"init": False}, {"kw_only": True}])
def test_the_constructor_agrees_for_each_kind_of_field(frozen, default, options):
    def outcomes(decorator):
        @decorator
        class Pair:
            self: int
            other: object = field(**default, **options)

        calls = [((), {}), ((1,), {}), ((1, 2), {}), ((1,), {"other": None}), ((), {"self": 1}), ((1, 2, 3), {})]
        return [outcome(lambda cls, a=a, k=k: getattr(cls(*a, **k), "other", "unset"), Pair) for a, k in calls]

    assert outcomes(lazy_dataclass(frozen=frozen)) == outcomes(dataclass(slots=True, frozen=frozen))


def test_the_first_call_installs_the_generated_method():
    cls = declare(lazy_dataclass())
    assert "number" not in inspect.signature(cls).parameters
    cls(1)
    assert list(inspect.signature(cls).parameters) == ["number", "items", "note"]


def test_declared_methods_stay():
    @lazy_dataclass(frozen=True)
    class Constant:
        def __hash__(self):
            return 7

    assert hash(Constant()) == 7
