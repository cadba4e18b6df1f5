"""Every name, parameter, flag and configuration key of the latest release is still accepted."""

import inspect
import json
import pkgutil
from pathlib import Path

import public_interface
import pytest
import released

import exdbsql
from exdbsql.daemon.config import load_config

DESCRIBE = """
sys.path.append(sys.argv[1])
import json, public_interface as interface
print(json.dumps({part: getattr(interface, part)() for part in sys.argv[2:]}))
"""


@pytest.fixture(scope="module")
def release():
    parts = "names", "errors", "flags", "configuration", "settings"
    return json.loads(released.run(DESCRIBE, Path(__file__).parent, *parts, commit=released.LATEST_COMMIT))


def test_the_public_signatures_can_be_inspected():
    """`inspect.signature` evaluates annotations, and fails on a name that only mypy imports."""
    names = [getattr(exdbsql, name) for name in exdbsql.__all__]
    members = [one for cls in filter(inspect.isclass, names) for _, one in inspect.getmembers(cls)]
    functions = [one for one in names + members if inspect.isfunction(one)]
    assert len(list(map(inspect.signature, functions))) > 100


CHANGED_DEFAULTS = {"is_disk", "all_nodes", "decimals"}
"""The changelog has the upgrade steps."""
UNDOCUMENTED = {
    *("exdbsql:Dictionary.__init__", "exdbsql:Dictionary.hidden", "exdbsql:SharedDatabase.__init__"),
}
"""The manual makes these objects only with `load_dictionary` and `open_database`."""
DATABASE_MEMBERS = {"connect", "connect_async", "close", "node_id", "dictionary", "__enter__", "__exit__"}
"""The manual has no others."""


def positional(parameters):
    return [name for name, kind, _ in parameters if kind.startswith("POSITIONAL")]


def test_released_names_are_exported(release):
    exported = {name.removeprefix("exdbsql:").split(".")[0] for name in release["names"] if name.startswith("exdbsql:")}
    assert "connect" in exported and exported <= set(exdbsql.__all__)


def test_released_calls_keep_their_meaning(release):
    for name, old in release["names"].items():
        owner, _, member = name.partition(".")
        if name in UNDOCUMENTED or (owner == "exdbsql:Database" and member not in DATABASE_MEMBERS):
            continue
        new = public_interface.parameters(pkgutil.resolve_name(name))
        assert positional(new)[: len(positional(old))] == positional(old), name
        defaults = {parameter: default for parameter, _, default in new}
        for parameter, _, default in old:
            assert parameter in defaults, (name, parameter)
            assert default in (None, defaults[parameter]) or parameter in CHANGED_DEFAULTS, (name, parameter)
        required = {parameter for parameter, kind, default in new if default is None and not kind.startswith("VAR")}
        assert required <= {parameter for parameter, _, _ in old}, name


def test_errors_keep_their_codes_and_base_classes(release):
    current = public_interface.errors()
    for name, (code, bases) in release["errors"].items():
        assert current[name][0] == code and set(bases) <= set(current[name][1]), name


def test_released_flags_exist(release):
    assert set(release["flags"]) <= set(public_interface.flags())


def test_released_configuration_keys_are_read():
    config = load_config(Path(__file__).with_name("all_keys.toml"))
    assert (config.database.db_segment_size, config.sql.workers) == (1000000, 4)
    assert config.cluster.parameters().window.length == 5


def test_settings_exist_and_configuration_keys_keep_their_types_bounds_and_defaults(release):
    current = public_interface.configuration()
    assert {"work_mem"} <= set(release["settings"]) <= set(public_interface.settings())
    for name, section in release["configuration"].items():
        assert set(current[name].get("required", ())) <= CHANGED_DEFAULTS.union(section.get("required", ())), name
        for key, old in section["properties"].items():
            new = current[name]["properties"][key]
            assert set(old.pop("enum", ())) <= set(new.pop("enum", ())), (name, key)
            assert "$ref" in old or old == new or key in CHANGED_DEFAULTS, (name, key)
