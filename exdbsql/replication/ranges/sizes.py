"""Decides which sequences are divided into ranges, and how large a range is.

A range is a fixed share of the remaining values. Ranges therefore shrink as a sequence approaches its end.
"""

import re
from collections import defaultdict
from collections.abc import Iterator
from typing import Final, NamedTuple

from exdbsql.engine.query.dictionary import new_dictionary
from exdbsql.engine.txn.sequences import BLOCK, LARGEST_BLOCK
from exdbsql.replication.ranges.intervals import ends
from exdbsql.schema.memory.caches import text_cache
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.table import REPLICATED, Column, Sequence, Table, TableKind
from exdbsql.schema.model.site_privileges import SitePrivileges
from exdbsql.schema.model.text.references import referenced_relations

LARGEST_RANGE: Final = 10**10
"""Lasts three years at 100 values a second. 900,000 such ranges fit below 2**53."""

FIRST_RANGE: Final = 10**7
"""Limits a node's first range while such ranges fit an integer, because programs store bigint keys in integers.

A site is exempt, because it may be unable to renew its range for a long time.
"""

SITE_RANGE: Final = 10**6
"""Limits a range for a site if it is unknown where the values go. 2,000 such ranges fit an integer."""

_FIRST_RANGES_END: Final = 2**31 - FIRST_RANGE
_DURABLE_SHARE: Final = 128
_MEMORY_SHARE: Final = 4096
"""An in-memory node loses its range at each restart."""

_SITE_SHARE: Final = 16
_MARGIN_SHARE: Final = 6
_MARGIN_RANGES: Final = 1000
_PLAIN_CALL: Final = re.compile(r"nextval\((CAST\()?'[^']*'(::\w+| AS \w+\))?\)", re.IGNORECASE)
_PADDED_CALL: Final = re.compile(r"\b(?:lpad|rpad|right)\W.*?\bnextval\(.*?, (\d+)[,)]", re.IGNORECASE)
_FORMATTED_CALL: Final = re.compile(r"\bto_char\(nextval\(.*?, '([^']*)'", re.IGNORECASE)
_TEXT_BESIDE: Final = re.compile(r"'([^']*)'(?:::\w+)?\)* \|\||\|\| \(*'([^']*)'")
_MOST_DIGITS: Final = 9
_named_in: Final = text_cache(1024)(referenced_relations)


class RangedSequence(NamedTuple):
    """A sequence that fills a column of a LOCAL or DISTRIBUTED table, or that a confined site may use.

    Attributes:
        last: the last value that fits the sequence and all columns that store its values.
        largest: the most values in one range.
        is_shared: whether it also fills a column of a replicated table.
        largest_margin: the most values that `margin` skips.
    """

    sequence: Sequence
    last: int
    largest: int
    is_shared: bool
    largest_margin: int

    def size(self, upcoming: int, *, is_durable: bool) -> int:
        """The number of values in a range that starts at `upcoming`."""
        share = self._left(upcoming) // (_DURABLE_SHARE if is_durable else _MEMORY_SHARE)
        return max(BLOCK, _rounded(min(share, self.largest)))

    def wanted(self, upcoming: int, left: int, *, is_durable: bool, is_site: bool) -> int:
        """The size of the next range of a node that has `left` values, or 0 if these suffice."""
        size = first = self.size(upcoming, is_durable=is_durable)
        if abs(upcoming) < _FIRST_RANGES_END and not is_site:
            first = min(size, max(BLOCK, FIRST_RANGE // abs(self.sequence.increment)))
        if 2 * left >= first:
            return 0
        return size if left else first

    def margin(self, upcoming: int) -> int:
        """The number of values to skip because a lost part of the log may have granted them."""
        return _rounded(min(self._left(upcoming) // _MARGIN_SHARE, self.largest_margin))

    @property
    def site_quota(self) -> int:
        """The most values for one confined site. It alone cannot push keys beyond the exact range of a double."""
        values = min(self._left(self.sequence.start), 2**53 // abs(self.sequence.increment))
        return max(BLOCK, values // _SITE_SHARE)

    def _left(self, upcoming: int) -> int:
        sequence = self.sequence
        return max(0, (self.last - (sequence.start if sequence.cycle else upcoming)) // sequence.increment)


def _rounded(number: int) -> int:
    """Round down to one significant digit, so that keys are easy to read."""
    unit: int = 10 ** (len(str(number)) - 1)
    return number - number % unit


class RangedSequences:
    """Caches `ranged_sequences` for the latest dictionary."""

    def __init__(self) -> None:
        self._ranged: tuple[Dictionary, bool, set[str], dict[int, RangedSequence]] = new_dictionary(), True, set(), {}
        """The arguments of `of`, the names of the node-local tables, and the result."""

    def of(self, dictionary: Dictionary, has_level_6: bool = True) -> dict[int, RangedSequence]:
        """The sequences with ranges, by ID. A leader of 0.5.0 would give a confined site none for its grants."""
        known, had_level_6, local, ranged = self._ranged
        if known is not dictionary or had_level_6 != has_level_6:
            tables = dictionary.tables
            names = (*local, *known.tables.changed_keys(tables))
            local = {name for name in names if name in tables and tables[name].kind is not REPLICATED}
            has_ranges = local or dictionary.access.admissions
            ranged = ranged_sequences(dictionary, follows_grants=has_level_6) if has_ranges else {}
            self._ranged = dictionary, has_level_6, local, ranged
        return ranged


def ranged_sequences(dictionary: Dictionary, *, follows_grants: bool = True) -> dict[int, RangedSequence]:
    """The sequences with ranges, by ID. A sequence with too few values to divide keeps its blocks."""
    if not dictionary.sequences:
        return {}
    uses: defaultdict[Sequence, list[tuple[Table, Column]]] = defaultdict(list)
    for sequence, table, column in _uses(dictionary):
        uses[sequence].append((table, column))
    rights, ranged = SitePrivileges(dictionary.access), {}
    for name, sequence in dictionary.sequences.items():
        is_node_local = any(table.kind is not REPLICATED for table, _ in uses[sequence])
        is_for_site = follows_grants and rights.may_use(name)
        is_large = (sequence.maximum - sequence.minimum) // abs(sequence.increment) >= BLOCK * _DURABLE_SHARE
        if is_large and (is_node_local or is_for_site):
            ranged[sequence.id] = _ranged(dictionary, sequence, uses[sequence], is_for_site)
    return ranged


def fills_only_local_tables(dictionary: Dictionary, sequence: Sequence) -> bool:
    """Whether the keys that different nodes take from a sequence never meet in one table."""
    return {table.kind for one, table, _ in _uses(dictionary) if one.id == sequence.id} == {TableKind.LOCAL}


def _uses(dictionary: Dictionary) -> Iterator[tuple[Sequence, Table, Column]]:
    owned = {sequence.owned_by: name for name, sequence in dictionary.sequences.items()}
    for table in dictionary.tables.values():
        for column in table.columns:
            default = column.default
            for name in {owned.get((table.name, column.name), ""), *(_named_in(default) if default else ())}:
                if name in dictionary.sequences:
                    yield dictionary.sequences[name], table, column


def _ranged(
    dictionary: Dictionary, sequence: Sequence, uses: list[tuple[Table, Column]], is_for_site: bool
) -> RangedSequence:
    low, high = sequence.minimum, sequence.maximum
    digits = [_MOST_DIGITS] if all(table.kind is REPLICATED for table, _ in uses) else []
    for table, column in uses:
        default = column.default
        if column.type.integer_range is None or (default and not _PLAIN_CALL.fullmatch(default)):
            digits.append(_digits_in(column))
        for storing in (column, *_referencing(dictionary, table, column)):
            lowest, highest = storing.type.integer_range or (low, high)
            low, high = max(low, lowest), min(high, highest)
    is_shared = any(table.kind is REPLICATED for table, _ in uses)
    largest = LARGEST_BLOCK if digits else LARGEST_RANGE
    margin = largest * _MARGIN_RANGES
    if digits and is_for_site:
        room = 10 ** min(digits) // abs(sequence.increment)
        largest = max(LARGEST_BLOCK, min(SITE_RANGE, room // _DURABLE_SHARE))
        margin = max(largest, room // _MARGIN_SHARE)
        if min(digits) < _MOST_DIGITS and room > LARGEST_BLOCK * _DURABLE_SHARE:
            high = min(high, 10 ** min(digits) - 1)  # The ranges then shrink as the digits run out.
    return RangedSequence(sequence, ends((low, high), sequence.increment)[1], largest, is_shared, margin)


def _digits_in(column: Column) -> int:
    """Estimate how many digits of a value fit a column that computes with it, as in ``lpad(nextval('s')::text, 6)``."""
    default, kind = column.default or "", column.type
    limits = [int(width) for width in _PADDED_CALL.findall(default)]
    limits += [form.count("0") + form.count("9") for form in _FORMATTED_CALL.findall(default)]
    if kind.length is not None:
        limits.append(kind.length - sum(len(left + right) for left, right in _TEXT_BESIDE.findall(default)))
    if kind.precision is not None:
        limits.append(kind.precision - (kind.scale or 0))
    return max(0, min([_MOST_DIGITS, *limits]))


def _referencing(dictionary: Dictionary, parent: Table, column: Column) -> Iterator[Column]:
    for child in dictionary.tables.values():
        for key in child.foreign_keys:
            if key.parent == parent.name and column.name in key.parent_columns:
                yield child.column(key.columns[key.parent_columns.index(column.name)])
