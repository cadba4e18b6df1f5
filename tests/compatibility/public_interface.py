"""Describes the public names, signatures and command-line flags of whichever exdbsql is imported."""

import importlib
import inspect

import exdbsql
from exdbsql.shell.cli import main

MODULES = ("schema.errors", "cluster.parameters")
SPECIAL_METHODS = {"__init__", "__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__", "__aiter__"}


def described(default):
    """The text of a default value. That of the initial roles has sets in any order, and internal fields."""
    return "Access" if type(default).__name__ == "Access" else repr(default).split(" at 0x")[0]


def parameters(value):
    """[name, kind, default] for each public parameter of a function. A missing default is None."""
    if not (inspect.isfunction(value) or inspect.ismethod(value)):
        return []
    return [
        [each.name, each.kind.name, None if each.default is each.empty else described(each.default)]
        for each in inspect.signature(value).parameters.values()
        if not each.name.startswith("_")
    ]


def names():
    """Parameters by name, with names in the form that `pkgutil.resolve_name` takes."""
    found = {f"exdbsql:{name}": getattr(exdbsql, name) for name in exdbsql.__all__}
    for module in (importlib.import_module(f"exdbsql.{name}") for name in MODULES):
        for name, value in vars(module).items():
            if not name.startswith("_") and getattr(value, "__module__", None) == module.__name__:
                found[f"{module.__name__}:{name}"] = value
    for name, value in list(found.items()):
        for base in getattr(value, "__mro__", ()) if name.startswith("exdbsql:") else ():
            for member in vars(base) if base.__module__.startswith("exdbsql") else ():
                if not member.startswith("_") or member in SPECIAL_METHODS:
                    found[f"{name}.{member}"] = getattr(value, member)
    return {name: parameters(value) for name, value in sorted(found.items())}


def flags():
    """One line for each flag of each command, and one for each value of a flag with fixed values."""
    return sorted(
        f"{name} {flag} {choice}".strip()
        for name, command in main.commands.items()
        for parameter in command.params
        for flag in (*parameter.opts, *parameter.secondary_opts)
        for choice in getattr(parameter.type, "choices", [""])
    )


def errors():
    """The code and the base classes of each error class."""
    classes = [getattr(exdbsql, name) for name in exdbsql.__all__ if name.endswith("Error")]
    return {each.__name__: [each.code, [base.__name__ for base in each.__mro__]] for each in classes}


def configuration():
    """The JSON schema of each section of a node's configuration."""
    from exdbsql.daemon.config import NodeConfig

    schema = NodeConfig.model_json_schema()
    return {"NodeConfig": schema, **schema.pop("$defs")}


def settings():
    with exdbsql.connect() as connection:
        return [name for (name,) in connection.execute("SELECT name FROM pg_settings")]
