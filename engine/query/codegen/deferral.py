"""Keeps the work that precedes a statement's loops from running before it is needed.

Subqueries, common tables and hash tables are built by lines outside the loops. If such work can act or fail
(`is_observable`), it must not run for a branch that is not taken or a row that is not read. There are two means:

1. `computed_once` moves the lines into a function that the first use calls.
2. `only_if` makes the lines depend on a test, for a one-time filter or LIMIT 0.

Short forms use neither. They have no effects, and an error selects the general form.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from exdbsql.engine.query.codegen.module import Frame, Module, indented
from exdbsql.engine.query.ir.volatility import has_effects, is_observable
from exdbsql.schema.threads.recursion import recursive

_USE: Final = re.compile(r"\((_\d+) if _\d+ else \(_\d+\)\(\)\)")
SETTING_STATE: Final = "(txn and txn.given_values.setting_state)"
_GUARD: Final = "if True and "
"""Begins the blocks of `only_if`, which have no ``else``."""
_MOST_DIRECT_CALLS: Final = 20
"""Deferred functions call each other. A statement with more of them could reach the recursion limit."""


def must_wait(module: Module, work: object) -> bool:
    """Whether plans or expressions may run only when their result is needed."""
    return module.defers and is_observable(work)


def computed_once(module: Module, work: object, label: str, code: Callable[[Frame], str]) -> str:
    """Source of a value that depends on no row. `code` compiles `work`, and adds its lines to the given frame."""
    if must_wait(module, work):
        return on_first_use(module, label, code)
    value = code(module.root)
    return value if value.isidentifier() else module.root.assign(label, value)


def computed_per_settings(module: Module, work: object, label: str, code: Callable[[Frame], str]) -> str:
    """Like `computed_once`, for work that SQL defines for each row. A change of settings repeats it if it reads them."""
    if module.follows_settings(work) and not has_effects(work):
        return on_first_use(module, label, code, per_settings=True)
    return computed_once(module, work, label, code)


def on_first_use(module: Module, label: str, code: Callable[[Frame], str], *, per_settings: bool = False) -> str:
    """Like `computed_once`, but always deferred."""
    name = module.name(label)
    known, compute = module.companion(name, "known"), module.companion(name, "compute")
    body = Frame(module, [f"nonlocal {name}, {known}"])
    if per_settings:  # The test of each use compares only identities, which is faster.
        body.lines += [f"if {known} == {SETTING_STATE}:", f"    {known} = {SETTING_STATE}", f"    return {name}"]
    with as_root(body):
        body.add(f"{name}, {known} = {code(body)}, {SETTING_STATE if per_settings else True}")
    definition = Frame(module, [f"{name} = {known} = False"])
    if len(module.deferred) >= _MOST_DIRECT_CALLS:
        definition.add(f"@{module.bind('recursive', recursive)}")
    definition.define(compute, [], body, name)
    module.deferred.append(definition.lines)
    test = f"{known} is {SETTING_STATE}" if per_settings else known
    return f"({name} if {test} else ({compute})())"  # `with_yield_points` does not count this form as a call.


def variable_of(source: str) -> str | None:
    """If `source` is that of a deferred value, the variable that holds the value once `source` has run."""
    use = _USE.fullmatch(source)
    return use[1] if use else None


@contextmanager
def as_root(body: Frame) -> Iterator[None]:
    """Let a function that runs at most once also compute all that its own loops need."""
    module = body.module
    outer = module.root, module.hoisted
    module.root, module.hoisted = body, {}
    yield
    module.root, module.hoisted = outer


@contextmanager
def only_if(test: str, frame: Frame) -> Iterator[None]:
    """Make the lines that the block adds to `frame` conditional. Their variables may be read only if `test` holds."""
    module, first = frame.module, len(frame.lines)
    hoisted = dict(module.hoisted)
    yield
    module.hoisted = hoisted
    lines, frame.lines[first:] = frame.lines[first:], []
    is_open = False
    for line in lines:  # An inner block gets both tests, because Python allows only 100 levels of indentation.
        if line.startswith(_GUARD):
            frame.add(f"{_GUARD}{test} and {line.removeprefix(_GUARD)}")
            is_open = False
            continue
        if not is_open and not line.startswith(" "):
            frame.add(f"{_GUARD}{test}:")
            is_open = True
        frame.lines += indented([line]) if is_open else [line]
