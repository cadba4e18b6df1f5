"""Every golden script gives what it says."""

import importlib.util
import sys
from pathlib import Path
from types import ModuleType

import pytest

HERE = Path(__file__).parent


def _load(name: str) -> ModuleType:
    spec = importlib.util.spec_from_file_location(f"query_{name}", HERE / f"{name}.py")
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = module
    spec.loader.exec_module(module)
    return module


golden = _load("golden")
SCRIPTS = sorted((HERE / "golden").glob("*.txt"))
WITH_PLANS_FOR_MEMORY = {"explain_options", "hashed_exists", "join_sides", "memo", "plans"}


def _marked(script: Path) -> object:
    return pytest.param(script, marks=[pytest.mark.memory_store] * (script.stem in WITH_PLANS_FOR_MEMORY))


@pytest.mark.parametrize("script", list(map(_marked, SCRIPTS)), ids=lambda p: p.stem)
def test_script(script: Path) -> None:
    text = script.read_text()
    assert golden.run_script(text) == text


def test_there_are_scripts() -> None:
    assert len(SCRIPTS) > 20
