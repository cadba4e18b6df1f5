"""The functions of earthdistance. Those for cubes work in meters, and the one for points in statute miles."""

from math import asin, atan2, cos, isinf, nan, pi, sin, sqrt
from typing import Any, Final

from exdbsql.engine.query.functions.registry import Cast, CastContext, Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.query.runtime.arithmetic import as_double
from exdbsql.extensions.cube.functions import CUBE, distance, end_of, enlarged
from exdbsql.extensions.cube.types import Cube, cube
from exdbsql.extensions.earthdistance.types import NAME, RADIUS, on_earth
from exdbsql.schema.errors import beyond_range
from exdbsql.schema.types.sql_types import DOUBLE, SqlType

EARTH: Final = SqlType(NAME)

_POINTS: Final = (SqlType("point"),) * 2
_DEGREE: Final = pi / 180
_RADIUS_MILES: Final = 3958.747716


def _arc(chord: float) -> float:
    return 0.0 if chord < 0 else 2 * RADIUS * asin(min(chord / (2 * RADIUS), 1))


def _chord(arc: float) -> float:
    return 0.0 if arc < 0 else 2 * RADIUS * sin(arc / (2 * RADIUS)) if arc / RADIUS <= pi else 2 * RADIUS


def _located(latitude: float, longitude: float) -> Any:
    if isinf(latitude) or isinf(longitude):
        raise beyond_range("input is out of range")
    north, east = latitude * _DEGREE, longitude * _DEGREE
    return on_earth(cube((RADIUS * cos(north) * cos(east), RADIUS * cos(north) * sin(east), RADIUS * sin(north))))


def _latitude(place: Cube) -> float:
    return asin(max(-1, min(1, end_of(place, 3) / RADIUS))) / _DEGREE


def _miles(a: Any, b: Any) -> float:
    """The haversine formula. A point has the longitude first."""
    if any(map(isinf, numbers := a.coordinates + b.coordinates)):
        return nan
    east, north, other_east, other_north = (one / 360 * (2 * pi) for one in numbers)
    apart = abs(east - other_east)
    across, along = sin((2 * pi - apart if apart > pi else apart) / 2), sin(abs(north - other_north) / 2)
    square = along * along + cos(north) * cos(other_north) * across * across
    return nan if square < 0 else 2 * _RADIUS_MILES * asin(min(sqrt(square), 1))


def _of_places(name: str, count: int, more: tuple[SqlType, ...], result: SqlType, function: Any) -> list[Function]:
    """A function whose first arguments are of the type earth. It also takes cubes, which it checks."""

    def checked(*args: Any) -> Any:
        return function(*map(on_earth, args[:count]), *args[count:])

    return [Function.by(name, (*[t] * count, *more), result, one) for t, one in ((EARTH, function), (CUBE, checked))]


MODULE: Final = Module(
    functions=[
        Function.by("earth", (), DOUBLE, lambda: RADIUS),
        Function.by("sec_to_gc", (DOUBLE,), DOUBLE, lambda chord: _arc(min(chord, 2 * RADIUS))),
        Function.by("gc_to_sec", (DOUBLE,), DOUBLE, _chord),
        Function.by("ll_to_earth", (DOUBLE, DOUBLE), EARTH, _located),
        Function.by("geo_distance", _POINTS, DOUBLE, as_double(_miles)),
        *_of_places("latitude", 1, (), DOUBLE, _latitude),
        *_of_places("longitude", 1, (), DOUBLE, lambda place: atan2(end_of(place, 2), end_of(place, 1)) / _DEGREE),
        *_of_places("earth_distance", 2, (), DOUBLE, lambda a, b: _arc(distance(a, b))),
        *_of_places("earth_box", 1, (DOUBLE,), CUBE, lambda place, arc: enlarged(place, _chord(arc), 3)),
    ],
    operators=[Function.by("<@>", _POINTS, DOUBLE, as_double(_miles))],
    casts=[Cast(EARTH, CUBE, CastContext.IMPLICIT), Cast.by(CUBE, EARTH, CastContext.ASSIGNMENT, "on_earth", on_earth)],
)
