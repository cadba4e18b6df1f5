"""The dictionary in a form that the clients of all releases read."""

from typing import Any

from exdbsql.engine.compat.level_2.gate import value_forms
from exdbsql.engine.compat.level_2.inventory import unknown_fields
from exdbsql.schema.dictionary_wire import dictionary_to_wire
from exdbsql.schema.model.dictionary import Dictionary


def dictionary_for_client(dictionary: Dictionary) -> dict[str, Any]:
    """The wire form for any client. What a client of level 2 cannot read goes under a key that it ignores."""
    packed, newer = dictionary_to_wire(dictionary, for_client=True), {}
    if any(value_forms((*dictionary.types.values(), *dictionary.tables.values(), *dictionary.indexes.values()))):
        newer = {key: packed.pop(key) for key in list(packed) if key.startswith("declared_")}
    if any(any(unknown_fields(view)) for view in dictionary.views.values()):
        newer["views"], packed["views"] = packed["views"], [view[:3] for view in packed["views"]]
    for part in ("routines", "triggers"):
        is_newer = [any(value_forms(group)) for _, group in sorted(getattr(dictionary, part).items())]
        if any(is_newer):
            newer[part] = packed[part]
            packed[part] = [group for group, hides in zip(newer[part], is_newer, strict=True) if not hides]
    return {**packed, "newer": newer} if newer else packed
