"""Source that is compiled in parts behaves as it does whole."""

import gc
import weakref
from unittest.mock import Mock

import pytest

from exdbsql.engine.mvcc.base import generated_code
from exdbsql.engine.mvcc.base.generated_code import define, source_line

MOST = 1400
N = range(150)


def each(form, separator=", "):
    return separator.join(form.replace("%", str(i)) for i in N)


def steps(form, depth=1):
    return [" " * 4 * depth + form.replace("%", str(i)) for i in N]


EXPRESSIONS = {
    "tuple": f"({each('seen(x + %)')})",
    "bare tuple": each("seen(x + %)"),
    "set": f"{{{each('seen(x * %)')}}}",
    "dictionary": f"{{{each('%: seen(x)')}, 0: [{each('x')}]}}",
    "arguments": f"max({each('seen(x - %)')}, key=lambda a, b=1: -a * b)",
    "starred": f"[{each('*(x, %)')}]",
    "slice": f"list(range(9))[len([{each('seen(x)')}]) - 148:x]",
    "or": each("seen(x == %) and seen(%)", " or "),
    "and": each("seen(x != %)", " and "),
    "conditional": each("seen(% - 3) if seen(x == %)", " else ") + " else None",
    "shared temporaries": f"(1 if {each('(v% := seen(x - %)) == 0', ' or ')} else [{each('v%')}])",
    "filters": f"[(a, b) for a in range(3) for b in range(a, 160) {each('if seen(b != % + x)', ' ')}]",
    "element": f"{{a: [({each('a + b + %')}) for b in range(2)] for a in range(2)}}",
    "iterable": f"[a for b in range(2) for a in [{each('b * % + x')}]]",
    "shadowing": f"[({each('seen(x + %)')}) for x in range(x % 3)] + [x]",
    "lambda": f"[(lambda a, b: [{each('(v := a + b + c + %)')}, v])(1, 2) for c in (x,)]",
    "generator": f"list(({each('seen(a + %)')}) for a in range(2))",
}
BODIES = {
    **{name: [f"    return {code}"] for name, code in EXPRESSIONS.items()},
    "jumps": [
        "    total = 0",
        "    for a in range(9):",
        "        for b in range(9):",
        *steps("if a + b + % == x + 100: continue", 3),
        *steps("if a * b == % + x + 30: break", 3),
        "            total += seen(a * b)",
        "        else:",
        *steps("if a + % == x - 40: break", 3),
        *steps("if total == x * %: return seen(None)", 2),
        "    return total",
    ],
    "handlers": [
        "    try:",
        *steps("v% = seen(1 / (x - %))", 2),
        "    except ZeroDivisionError as error:",
        *steps("seen(type(error))", 2),
        "        if x == 3: raise",
        "    finally:",
        *steps("seen(%)", 2),
    ],
    "yields": [
        "    def numbers(a):",
        *steps("yield seen(a + %)", 2),
        "        if a: yield from numbers(0)",
        "    return list(zip(numbers(x), numbers(1)))",
    ],
    "nonlocal": [
        "    count = 0",
        "    @(lambda f: f)",
        "    def long():",
        "        nonlocal count",
        *steps("count += seen(%)", 2),
        "    def short():",
        "        nonlocal count",
        "        count, other = count * 2, 0",
        *steps("long() if x == % else short()"),
        "    return count",
    ],
    "unassigned": ["    if x == 3:", *steps("v% = %", 2), f"    return [{each('v% if x == 3 else x')}]"],
    "semicolons": [f"    a = [{each('x')}]; seen(a)", *steps("if x == %: seen(x); return a")],
    "long condition": [f"    if {each('x == %', ' or ')}: x = None", "    return x"],
}


def outcomes(body):
    calls = []
    run = define("run", ["def run(x):", *body], {"seen": lambda value: calls.append(value) or value})
    for x in (0, 3, 50, 149, 500):
        try:
            calls.append(run(x))
        except ZeroDivisionError:
            calls.append("error")
    return calls


@pytest.mark.parametrize("name", BODIES)
def test_results_and_order_of_evaluation_stay(name, monkeypatch):
    whole = outcomes(BODIES[name])
    monkeypatch.setattr(generated_code, "MOST_AT_ONCE", MOST)
    monkeypatch.setattr(generated_code, "compile", compiled := Mock(wraps=compile), raising=False)
    assert outcomes(BODIES[name]) == whole
    lengths = [len(call.args[0]) for call in compiled.call_args_list]
    assert len(lengths) > 2
    assert name == "dictionary" or max(lengths) < 1.5 * MOST  # The entries of a dictionary stay in one part.


def test_a_traceback_leads_to_the_line_of_the_source(monkeypatch):
    monkeypatch.setattr(generated_code, "MOST_AT_ONCE", 400)
    with pytest.raises(ZeroDivisionError) as caught:
        define("run", ["def run(x):", *steps("v = 1 / (x - %)")], {})(100)
    last = caught.tb
    while last.tb_next:
        last = last.tb_next
    assert source_line(last.tb_frame, last.tb_lineno) == 102


def test_the_variables_of_a_call_are_freed_without_the_collector(monkeypatch):
    monkeypatch.setattr(generated_code, "MOST_AT_ONCE", 400)
    run = define("run", ["def run(x):", "    def inner():", *steps("len(x)", 2), *steps("inner()")], {})
    reference = weakref.ref(rows := set())
    gc.disable()
    try:
        run(rows)
        del rows
        assert reference() is None
    finally:
        gc.enable()
