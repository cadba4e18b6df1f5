"""Overrides configuration keys from the environment: ``EXDBSQL_SQL_LISTEN`` sets ``listen`` in ``[sql]``."""

import dataclasses
import difflib
import logging
import tomllib
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Literal, get_args, get_origin

from pydantic import BaseModel, SecretStr

from exdbsql.cluster.parameters import TcpParameters
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import InterfaceError

log = logging.getLogger("exdbsql.server")


def apply_overrides(values: dict[str, Any], model: type[BaseModel], environment: Mapping[str, str]) -> list[str]:
    """Change the parsed file `values`, and return the names of the variables that were used.

    An unknown variable is only a warning, because other programs share the environment.

    Raises:
        InterfaceError: the value for a key that is not a string is not valid TOML.
    """
    keys = {_variable(*path): (path, is_text) for path, is_text in _keys(model)}
    prefixes = tuple({_variable(path[0], "") for path, _ in keys.values()})
    used = []
    for name, text in sorted(environment.items()):
        if name.upper() in keys:
            path, is_text = keys[name.upper()]
            _assign(values, path, text if is_text else _parse(name, text))
            used.append(name)
        elif name.startswith(prefixes):
            (closest,) = difflib.get_close_matches(name, keys, n=1, cutoff=0)
            log.warning("environment variable %s matches no configuration key; the closest is %s", name, closest)
    return used


def _variable(*path: str) -> str:
    return "_".join(("EXDBSQL", *path)).upper()


def _keys(section: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], bool]]:
    """The path of each key, and whether its value is a string."""
    if issubclass(section, BaseModel):
        types = {f.alias or name: f.annotation for name, f in section.model_fields.items() if not f.exclude}
    else:
        types = {field.name: field.type for field in dataclasses.fields(section)}
    for name, annotation in types.items():
        kind = TcpParameters if name == "nwparams" else _plain_type(annotation)
        if dataclasses.is_dataclass(kind) or issubclass(kind, BaseModel):
            yield from _keys(kind, (*path, name))
        else:
            yield (*path, name), kind in (str, SecretStr)


def _plain_type(annotation: Any) -> Any:
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Literal:
        return type(arguments[0])
    if origin is Annotated or type(None) in arguments:
        return _plain_type(arguments[0])
    return origin or annotation


def _parse(name: str, text: str) -> object:
    try:
        return tomllib.loads(f"value = {text}")["value"]
    except tomllib.TOMLDecodeError:
        raise InterfaceError(
            f"environment variable {name}: {text!r} is not a TOML value",
            sqlstate=sqlstate.CONFIG_FILE_ERROR,
            hint='Write it as in the file: 5, true or [{addr = "host:5600"}].',
        ) from None


def _assign(table: object, path: tuple[str, ...], value: object) -> None:
    if not isinstance(table, dict):
        return  # validation reports the malformed section
    if len(path) == 1:
        table[path[0]] = value
    else:
        _assign(table.setdefault(path[0], {}), path[1:], value)
