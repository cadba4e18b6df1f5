"""Converts between rows and Apache Arrow. Importing this module needs the extra ``arrow``."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from itertools import islice
from typing import Any, Final

from exdbsql.common.result import ColumnInfo, Row
from exdbsql.schema.errors import DataError, InterfaceError, NotSupportedError, ProgrammingError
from exdbsql.schema.lexer.identifiers import quote_name
from exdbsql.schema.types.registry import TYPES
from exdbsql.schema.types.sql_types import SqlType
from exdbsql.schema.types.text_types import value_to_text
from exdbsql.schema.values.array import Array
from exdbsql.schema.values.enum_value import EnumValue
from exdbsql.schema.values.infinity import any_infinite
from exdbsql.schema.values.interval import Interval
from exdbsql.schema.values.record import Record

try:
    import pyarrow as pa
except ImportError as error:
    raise NotSupportedError("Arrow and Parquet need the package pyarrow", hint="Run: pip install pyarrow") from error

BATCH_ROWS: Final = 65_536

_TYPES: Final = {
    "boolean": pa.bool_(),
    "smallint": pa.int16(),
    "integer": pa.int32(),
    "bigint": pa.int64(),
    "real": pa.float32(),
    "double precision": pa.float64(),
    "bytea": pa.binary(),
    "date": pa.date32(),
    "time without time zone": pa.time64("us"),
    "timestamp without time zone": pa.timestamp("us"),
    "timestamp with time zone": pa.timestamp("us", "UTC"),
}
_DECIMAL128_DIGITS: Final = 38
_DECIMAL256_DIGITS: Final = 76
_EPOCH: Final = datetime(1970, 1, 1)


def arrow_type(column: ColumnInfo, values: Iterable[Any] | None = None) -> Any:
    """The Arrow type of a result column, or None if it depends on the values and they are not given."""
    name = column.type_name.removesuffix("[]")
    if name != column.type_name:
        elements = values and (element for array in values if array is not None for element in array.flat())
        element = arrow_type(ColumnInfo(column.name, name, None, column.precision, column.scale), elements)
        return element and pa.list_(element)
    if name.partition(" ")[0] == "interval":
        return pa.duration("us")
    if (definition := TYPES.in_folder(name)) is not None and definition.arrow is not None:
        return definition.arrow.data_type(pa)
    if name != "numeric":
        return _TYPES.get(name, pa.string())
    precision, scale = column.precision, column.scale or 0
    if precision is None or not 0 <= scale <= precision <= _DECIMAL256_DIGITS:
        if values is None:
            return None
        numbers = [value for value in values if value is not None and value.is_finite()]
        scale = max([0, *(-value.as_tuple().exponent for value in numbers)])
        digits = scale + max([0, *(value.adjusted() + 1 for value in numbers)])
        if digits > _DECIMAL256_DIGITS:
            raise _unfit(column.name, f"its values need {digits} digits")
        precision = _DECIMAL128_DIGITS if digits <= _DECIMAL128_DIGITS else _DECIMAL256_DIGITS
    return (pa.decimal128 if precision <= _DECIMAL128_DIGITS else pa.decimal256)(precision, scale)


def record_batches(columns: Sequence[ColumnInfo], rows: Iterator[Row], size: int) -> Any:
    """A RecordBatchReader over rows. It reads ahead only if a column's type depends on its values."""
    types = list(map(arrow_type, columns))
    if None in types:
        whole = list(rows)
        types = [arrow_type(column, (row[at] for row in whole)) for at, column in enumerate(columns)]
        rows = iter(whole)
    schema = pa.schema([(column.name, kind) for column, kind in zip(columns, types, strict=True)])

    def batches() -> Iterator[Any]:
        while part := list(islice(rows, size)):
            arrays = [to_array([row[at] for row in part], field, columns[at]) for at, field in enumerate(schema)]
            yield pa.record_batch(arrays, schema=schema)

    return pa.RecordBatchReader.from_batches(schema, batches())


def to_array(values: Sequence[Any], field: Any, column: ColumnInfo) -> Any:
    """The Arrow array of a column's values. Raises DataError if the field's type cannot hold one of them."""
    try:
        name = column.type_name.removesuffix("[]")
        if TYPES.in_folder(name) is not None:
            return pa.array(_typed_for_arrow(values, column.type_name), field.type)
        return pa.array(_for_arrow(values, field.type), field.type)
    except (DataError, ValueError, OverflowError, pa.ArrowTypeError) as error:
        raise _unfit(field.name, error.message if isinstance(error, DataError) else str(error)) from error


def _typed_for_arrow(values: Sequence[Any], name: str) -> list[Any]:
    """The values may be stored ones, or those that the cursor returns."""
    if name.endswith("[]"):
        return _each(lambda array: _typed_for_arrow(array, name.removesuffix("[]")), values)
    if any(isinstance(value, Record | EnumValue) for value in values):  # A user's type has the name, such as box.
        return _each(value_to_text, values)
    form, coerce = TYPES.by_name[name].arrow, SqlType(name).coerce
    try:
        return _each(form.convert if form else lambda value: str(coerce(value)), values)
    except ProgrammingError:
        raise ValueError("it has a multidimensional array") from None


def _for_arrow(values: Sequence[Any], kind: Any) -> Sequence[Any]:
    if pa.types.is_list(kind):
        return _each(lambda array: _elements(array, kind.value_type), values)
    if pa.types.is_string(kind):
        return _each(lambda value: value_to_text(value) if type(value) is Record else str(value), values)
    if pa.types.is_duration(kind):
        return _each(Interval.as_timedelta, values)
    if pa.types.is_temporal(kind) and any_infinite(values):
        raise ValueError("it has an infinite value")
    if pa.types.is_decimal(kind) and not all(map(Decimal.is_finite, filter(None, values))):
        raise ValueError("it has NaN or an infinite value")
    if pa.types.is_floating(kind) and isinstance(next((v for v in values if v is not None), None), Decimal):
        return _each(float, values)
    return values


def _elements(array: Array, kind: Any) -> Sequence[Any]:
    if len(array.dimensions) > 1:
        raise ValueError("it has a multidimensional array")
    return _for_arrow(array.elements, kind)


def _unfit(column: str, reason: str) -> DataError:
    return DataError(
        f'column "{column}" cannot be converted to Arrow: {reason}', hint=f"Select {quote_name(column)}::text instead."
    )


def _each(convert: Callable[[Any], Any], values: Iterable[Any]) -> list[Any]:
    return [None if value is None else convert(value) for value in values]


def batch_reader(data: Any) -> Any:
    """A RecordBatchReader over an object with the Arrow stream interface."""
    if not hasattr(data, "__arrow_c_stream__"):
        raise InterfaceError(f"expected an Arrow table, a record batch or a data frame, got {type(data).__name__}")
    try:
        return data if isinstance(data, pa.RecordBatchReader) else pa.RecordBatchReader.from_stream(data)
    except (pa.ArrowException, OverflowError) as error:
        raise DataError(f"the data cannot be read as an Arrow table: {error.args[0]}") from error


def data_columns(schema: Any) -> list[str]:
    """The names of a schema's columns, without the unnamed index that pandas adds."""
    return [name for name in schema.names if not (name.startswith("__index_level_") and schema.pandas_metadata)]


def to_rows(batch: Any, names: Sequence[str]) -> Iterator[Row]:
    """Some columns of a record batch or table as rows of Python values."""
    for start in range(0, batch.num_rows, BATCH_ROWS):
        part = batch.slice(start, BATCH_ROWS)
        columns = []
        for name in names:
            try:
                columns.append(exact_values(part.column(name)))
            except (pa.ArrowException, ValueError, OverflowError) as error:
                raise DataError(f'column "{name}" has a value that cannot be converted: {error}') from error
        yield from zip(*columns, strict=True)


def exact_values(array: Any) -> Sequence[Any]:
    """Like `from_array`, but it raises ValueError instead of dropping nanoseconds."""
    if _has_nanoseconds(array):
        raise ValueError('it has nanoseconds; round it to microseconds, as with .dt.round("us")')
    return from_array(array)


def _has_nanoseconds(array: Any) -> bool:
    kind = array.type
    if "[ns" not in str(kind) and "nano" not in str(kind):
        return False
    if isinstance(array, pa.ChunkedArray):
        return any(map(_has_nanoseconds, array.chunks))
    if pa.types.is_dictionary(kind):
        return _has_nanoseconds(array.dictionary_decode())
    if pa.types.is_nested(kind):
        return any(map(_has_nanoseconds, array.flatten() if pa.types.is_struct(kind) else [array.values]))
    if pa.types.is_interval(kind):
        return any(span.nanoseconds % 1000 for span in array.drop_null().to_pylist())
    return pa.types.is_temporal(kind) and any(count % 1000 for count in array.drop_null().cast(pa.int64()).to_pylist())


def from_array(array: Any) -> Sequence[Any]:
    """The Python values of an array. For dates, times and decimals, `to_pylist` takes up to ten times as long."""
    kind = array.type
    if pa.types.is_dictionary(kind):
        return from_array(array.cast(kind.value_type))
    if pa.types.is_timestamp(kind) or pa.types.is_duration(kind):
        start = timedelta() if pa.types.is_duration(kind) else _EPOCH.replace(tzinfo=UTC if kind.tz else None)
        counts = array.cast(pa.int64()).to_pylist()
        if kind.unit == "ns":
            return _each(lambda count: start + timedelta(0, 0, count // 1000), counts)
        unit = timedelta(microseconds={"s": 1_000_000, "ms": 1000, "us": 1}[kind.unit])
        return _each(lambda count: start + count * unit, counts)
    if pa.types.is_date32(kind):
        first = _EPOCH.toordinal()
        return _each(lambda days: date.fromordinal(first + days), array.cast(pa.int32()).to_pylist())
    if pa.types.is_decimal(kind):
        return _each(Decimal, array.cast(pa.string()).to_pylist())
    if pa.types.is_time64(kind):
        array = array.cast(pa.time64("us"), safe=False)
    if pa.types.is_interval(kind):
        return _each(lambda span: Interval(span.months, span.days, span.nanoseconds // 1000), array.to_pylist())
    values: list[Any] = array.to_pylist(maps_as_pydicts="strict") if pa.types.is_nested(kind) else array.to_pylist()
    return values
