"""The properties of access methods, of indexes and of their columns (PostgreSQL's manual, 9.26)."""

from typing import Final

from exdbsql.schema.model.objects.table import IndexDef

_METHODS_WITH: Final = {
    "can_order": ("btree",),
    "can_unique": ("btree",),
    "can_multi_col": ("btree", "gist", "gin", "brin"),
    "can_include": ("btree", "gist", "spgist"),
    "can_exclude": ("btree", "hash", "gist", "spgist"),
}


def of_method(method: str, name: str) -> bool | None:
    """A property of an access method. None if there is no such property."""
    return method in _METHODS_WITH[name] if name in _METHODS_WITH else None


def of_index(index: IndexDef, name: str) -> bool | None:
    """A property of an index. None if there is no such property."""
    backward = index.method in ("btree", "hash")
    return {"clusterable": False, "index_scan": True, "bitmap_scan": False, "backward_scan": backward}.get(name)


def of_column(index: IndexDef, number: int, name: str) -> bool | None:
    """A property of the column with that number. None if either does not exist, or if the property does not apply."""
    if not 0 < number <= len(index.columns) + len(index.include):
        return None
    common = {"distance_orderable": False, "returnable": True}
    if number > len(index.columns):
        return (common | {"orderable": False}).get(name)
    part = index.columns[number - 1]
    nulls_first = part.descending != part.nulls_swapped
    order = {
        "asc": not part.descending,
        "desc": part.descending,
        "nulls_first": nulls_first,
        "nulls_last": not nulls_first,
    }
    found = (common | order | dict.fromkeys(("orderable", "search_array", "search_nulls"), True)).get(name)
    return index.method in ("hnsw", "ivfflat") if name == "distance_orderable" else found and index.method == "btree"
