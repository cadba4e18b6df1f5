"""Lists the core modules. Their order decides between equally good overloads."""

from typing import Final

from exdbsql.engine.query.functions import (
    acl_functions,
    array_functions,
    catalog_functions,
    coordination_functions,
    datetime_functions,
    described,
    identifier_casts,
    information_functions,
    json_functions,
    network_functions,
    number_functions,
    scalar,
    session_functions,
    standard_casts,
    text_functions,
    uuid_functions,
)
from exdbsql.engine.query.functions.registry import Module, Registry

_MODULES: Final = (
    standard_casts.MODULE,
    identifier_casts.MODULE,
    Module(scalar.FUNCTIONS),
    Module(uuid_functions.FUNCTIONS),
    Module(session_functions.FUNCTIONS),
    Module(coordination_functions.FUNCTIONS),
    Module(catalog_functions.FUNCTIONS),
    Module(number_functions.FUNCTIONS, number_functions.OPERATORS),
    Module(text_functions.FUNCTIONS),
    Module(array_functions.FUNCTIONS, array_functions.OPERATORS),
    Module(json_functions.FUNCTIONS, json_functions.OPERATORS),
    Module(datetime_functions.FUNCTIONS, datetime_functions.OPERATORS),
    network_functions.MODULE,
    acl_functions.MODULE,
    information_functions.MODULE,
    described.MODULE,
)
_ALIASES: Final = {
    "ceiling": "ceil",
    "char_length": "length",
    "character_length": "length",
    "pow": "power",
    "substr": "substring",
    "trim": "btrim",
}


def register_all(registry: Registry) -> None:
    """Fill an empty registry."""
    for module in _MODULES:
        registry.register(module)
    for alias, name in _ALIASES.items():
        registry.add_alias(alias, name)
