"""Dataclasses whose methods are compiled on their first call.

`dataclasses.dataclass` compiles up to six methods for each class. The engine has hundreds of such classes, and a program
calls few of their methods. Here each method starts as a placeholder. Its first call has `dataclasses` generate the method
for a class with the same fields, and installs the result. Later calls cost the same as in any dataclass.

Generating a method twice is harmless, so threads need no lock and an interrupted call leaves nothing to repair.
"""

from collections.abc import Callable
from copy import copy
from dataclasses import FrozenInstanceError, dataclass, field, fields
from functools import cache
from typing import Any, Final, NoReturn, TypeVar, dataclass_transform

T = TypeVar("T")

_NO_METHODS: Final = {"init": False, "repr": False, "eq": False}


@dataclass_transform(field_specifiers=(field,))
def lazy_dataclass(
    *, frozen: bool = False, eq: bool = True, repr: bool = True, unsafe_hash: bool = False, kw_only: bool = False
) -> Callable[[type[T]], type[T]]:
    """Like ``dataclass(slots=True, ...)``, without support for `InitVar`.

    Public classes use `dataclass`: `inspect.signature` shows the placeholder, and a frozen `dataclass` cannot inherit
    from a lazy one.
    """

    def decorate(declared: type[T]) -> type[T]:
        cls = dataclass(slots=True, kw_only=kw_only, **_NO_METHODS)(declared)
        methods: dict[str, object] = {"__init__": _placeholder(cls, "__init__", init=True, frozen=frozen)}
        if repr:
            methods["__repr__"] = _placeholder(cls, "__repr__", repr=True)
        if eq:
            methods |= {"__eq__": _placeholder(cls, "__eq__", eq=True), "__hash__": None}
        if unsafe_hash or (eq and frozen):
            methods["__hash__"] = _placeholder(cls, "__hash__", unsafe_hash=True)
        if frozen:
            methods |= _FROZEN_METHODS
        for name, method in methods.items():
            if vars(cls).get(name) is None:
                setattr(cls, name, method)
        return cls

    return decorate


def _placeholder(cls: type, name: str, **options: bool) -> Callable[..., Any]:
    def first_call(self: object, /, *arguments: object, **keywords: object) -> Any:
        method = _generate(cls, name, **options)
        if vars(cls).get(name) is first_call:
            setattr(cls, name, method)
        return method(self, *arguments, **keywords)

    return first_call


@cache
def _generate(cls: Any, name: str, **options: bool) -> Any:
    """Return the method that `dataclass` generates with these options for the fields of `cls`."""
    namespace: dict[str, object] = {one.name: copy(one) for one in fields(cls)}
    namespace |= {"__annotations__": dict.fromkeys(namespace, object), "__doc__": cls.__doc__}
    if hasattr(cls, "__post_init__"):
        namespace["__post_init__"] = cls.__post_init__
    model: type = type(cls.__name__, (), namespace)
    return getattr(dataclass(slots=True, **_NO_METHODS | options)(model), name)


def _reject_change(_self: object, name: str, _value: object = None) -> NoReturn:
    raise FrozenInstanceError(f"cannot change field {name!r}")


def _get_state(self: Any) -> list[object]:
    return [getattr(self, one.name) for one in fields(self)]


def _set_state(self: Any, state: list[object]) -> None:
    for one, value in zip(fields(self), state, strict=True):
        object.__setattr__(self, one.name, value)


_FROZEN_METHODS: Final = {
    "__setattr__": _reject_change,
    "__delattr__": _reject_change,
    "__getstate__": _get_state,
    "__setstate__": _set_state,
}
