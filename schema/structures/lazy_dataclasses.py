"""Dataclasses whose methods are compiled on their first call.

`dataclasses.dataclass` compiles up to six methods for each class. The engine has hundreds of such classes, and a program
calls few of their methods. Here each method starts as a placeholder. Its first call generates the method, and installs
the result. `dataclasses` generates it for a class with the same fields, except `__init__`: a first statement needs about
a hundred constructors, and `_constructor` makes one in a third of the time.

Generating a method twice is harmless, so threads need no lock and an interrupted call leaves nothing to repair.
"""

from collections.abc import Callable
from copy import copy
from dataclasses import MISSING, FrozenInstanceError, dataclass, field, fields
from functools import cache
from typing import Any, Final, NoReturn, dataclass_transform

_NO_METHODS: Final = {"init": False, "repr": False, "eq": False}
_OMITTED: Final = object()


@dataclass_transform(field_specifiers=(field,))
def lazy_dataclass[T](
    *, frozen: bool = False, eq: bool = True, repr: bool = True, unsafe_hash: bool = False, kw_only: bool = False
) -> Callable[[type[T]], type[T]]:
    """Like ``dataclass(slots=True, ...)``, without support for `InitVar`.

    Public classes use `dataclass`: `inspect.signature` shows the placeholder, and a frozen `dataclass` cannot inherit
    from a lazy one.
    """

    def decorate(declared: type[T]) -> type[T]:
        declared.__doc__ = declared.__doc__ or declared.__name__  # or `dataclass` would derive one, which is slow
        cls = dataclass(slots=True, kw_only=kw_only, **_NO_METHODS)(declared)
        methods: dict[str, object] = {"__init__": _placeholder(cls, "__init__", _constructor, frozen=frozen)}
        if repr:
            methods["__repr__"] = _placeholder(cls, "__repr__", _generate, repr=True)
        if eq:
            methods |= {"__eq__": _placeholder(cls, "__eq__", _generate, eq=True), "__hash__": None}
        if unsafe_hash or (eq and frozen):
            methods["__hash__"] = _placeholder(cls, "__hash__", _generate, unsafe_hash=True)
        if frozen:
            methods |= _FROZEN_METHODS
        for name, method in methods.items():
            if vars(cls).get(name) is None:
                setattr(cls, name, method)
        return cls

    return decorate


def _placeholder(cls: type, name: str, generate: Callable[..., Any], **options: bool) -> Callable[..., Any]:
    def first_call(self: object, /, *arguments: object, **keywords: object) -> Any:
        method = generate(cls, name, **options)
        if vars(cls).get(name) is first_call:
            setattr(cls, name, method)
        return method(self, *arguments, **keywords)

    return first_call


@cache
def _constructor(cls: Any, name: str, frozen: bool) -> Any:
    """Return a method that behaves like the `__init__` of a dataclass. The names of fields cannot start with "__"."""
    namespace: dict[str, Any] = {"__name__": cls.__module__, "__omitted": _OMITTED}
    positional, keywords, lines = ["__self"], ["*"], []
    for at, one in enumerate(fields(cls)):
        parameter = value = one.name
        if one.default_factory is not MISSING:
            namespace[f"__make{at}"], parameter = one.default_factory, f"{one.name}=__omitted"
            value = f"__make{at}() if {one.name} is __omitted else {one.name}" if one.init else f"__make{at}()"
        elif one.default is not MISSING:
            namespace[f"__default{at}"], parameter = one.default, f"{one.name}=__default{at}"
            value = one.name if one.init else f"__default{at}"
        elif not one.init:
            continue
        if one.init:
            (keywords if one.kw_only else positional).append(parameter)
        namespace[f"__set{at}"] = getattr(cls, one.name).__set__
        lines.append(f"__set{at}(__self, {value})" if frozen else f"__self.{one.name} = {value}")
    lines.append("__self.__post_init__()" if hasattr(cls, "__post_init__") else "pass")
    parameters = ", ".join(positional + keywords if keywords[1:] else positional)
    exec(f"def {name}({parameters}): {'; '.join(lines)}", namespace)  # noqa: S102 - it consists of the names of fields
    namespace[name].__qualname__ = f"{cls.__qualname__}.{name}"
    return namespace[name]


@cache
def _generate(cls: Any, name: str, **options: bool) -> Any:
    """Return the method that `dataclass` generates with these options for the fields of `cls`."""
    namespace: dict[str, object] = {one.name: copy(one) for one in fields(cls)}
    namespace |= {"__annotations__": dict.fromkeys(namespace, object), "__doc__": cls.__doc__}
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
