"""The properties of the B-tree access method, of its indexes and of their columns (PostgreSQL's manual, 9.26)."""

from typing import Final

from exdbsql.schema.model.table import IndexDef

OF_METHOD: Final = dict.fromkeys(("can_order", "can_unique", "can_multi_col", "can_include"), True) | {
    "can_exclude": False
}
OF_INDEX: Final = {"clusterable": False, "index_scan": True, "bitmap_scan": False, "backward_scan": True}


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
    return (common | order | dict.fromkeys(("orderable", "search_array", "search_nulls"), True)).get(name)
