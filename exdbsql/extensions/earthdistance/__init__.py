"""Distances on a spherical Earth."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "earthdistance",
    "1.1",
    "distances on the surface of the Earth",
    types=("earth",),
    functions=(
        *("earth", "earth_box", "earth_distance", "gc_to_sec", "geo_distance", "latitude", "ll_to_earth"),
        *("longitude", "sec_to_gc"),
    ),
    operators=("<@>",),
    requires=("cube",),
)
