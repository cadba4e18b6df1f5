"""Overrides configuration keys from the environment: ``EXDBSQL_SQL_LISTEN`` sets ``listen`` in ``[sql]``."""

import dataclasses
import difflib
import re
import tomllib
from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Final, Literal, get_args, get_origin

from pydantic import BaseModel, SecretStr

from exdbsql.cluster.parameters import TcpParameters
from exdbsql.schema import sqlstate
from exdbsql.schema.errors import InterfaceError

_SERVICE_LINK: Final = re.compile(r"\w+_(SERVICE_HOST=|SERVICE_PORT(_\w+)?=|PORT_\d+_\w+=|PORT=(tcp|udp|sctp)://)")
"""Kubernetes defines such variables for each service, which may have a name like ``exdbsql-cluster``."""
_MISSPELT: Final = 0.93
"""A variable that is this similar to a key's variable has a misspelt section."""


def apply_overrides(values: dict[str, Any], model: type[BaseModel], environment: Mapping[str, str]) -> list[str]:
    """Change the parsed file `values`, and return the names of the variables that were used.

    Raises:
        InterfaceError: a variable is misspelt, or the value for a key that is not a string is not valid TOML.
    """
    keys = {_variable(*path): (path, is_text) for path, is_text in _keys(model)}
    prefixes = tuple({_variable(path[0], "") for path, _ in keys.values()})
    used = []
    for name, text in sorted(environment.items()):
        if name.upper() in keys:
            path, is_text = keys[name.upper()]
            _assign(values, path, text if is_text else _parse(name, text))
            used.append(name)
        elif name.upper().startswith(_variable("")) and not is_service_link(name, text):
            cutoff = 0 if name.upper().startswith(prefixes) else _MISSPELT
            for closest in difflib.get_close_matches(name.upper(), keys, n=1, cutoff=cutoff):
                raise variable_error(
                    name, "matches no configuration key", f"Correct or unset it. The closest is {closest}."
                )
    return used


def is_service_link(name: str, text: str) -> bool:
    """Whether Kubernetes has defined the variable."""
    return _SERVICE_LINK.match(f"{name}={text}") is not None


def variable_error(name: str, problem: str, hint: str) -> InterfaceError:
    """The error for a variable that would have no effect."""
    return InterfaceError(f"environment variable {name} {problem}", sqlstate=sqlstate.CONFIG_FILE_ERROR, hint=hint)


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
