"""Registers the built-in modules. Their order decides between equally good overloads."""

from dataclasses import replace

from exdbsql.engine.query.functions import (
    described,
    identifier_casts,
    information_functions,
    network_functions,
    scalar,
    standard_casts,
)
from exdbsql.engine.query.functions.registry import Module, Registry


def register_all(registry: Registry) -> None:
    """Fill an empty registry."""
    tables = Module(
        [replace(one, name=name) for name, overloads in scalar.FUNCTIONS.items() for one in overloads],
        [one for overloads in scalar.OPERATOR_FUNCTIONS.values() for one in overloads],
        network_functions.CASTS,
    )
    for module in (
        tables,
        standard_casts.MODULE,
        identifier_casts.MODULE,
        information_functions.MODULE,
        described.MODULE,
    ):
        registry.register(module)
