"""Accounts for every value that a program has committed. It knows the manual, and sees only rows and lists.

All nodes read one clock and the steps run one by one, so the order of the writes is that of their times.

1. A value is in the final row, or a write has replaced it on a node that had it, or a node has listed it as a loser.
2. Each column ends with the value of the last write that *claims* it. Under "newest", a write claims all columns.
   Under "newest_column", it claims those that it changes, and those that share a constraint with them.
3. A row exists if its last write is no delete. A row that has outlived a delete may have any of its earlier values.
4. Under "newest_column", a write of a row whose key is inserted again may lose although it is later.
5. A counter is the sum of its amounts. Rule 1 applies to each amount, and none counts twice.
6. Rules 2 and 3 do not apply to a key that an operator or a site's policy has decided.
7. No trusted node has a value that a confined site may not write, unless an operator has accepted it. A site's
   update of its own insert can reach the hub as a part of that insert, which may set every column.
"""

from collections import defaultdict
from dataclasses import dataclass

from ..sessions import Failure

COUNTER = "n"


@dataclass
class Write:
    """The change of one row on one node. `before` or `after` is None for an insert or a delete."""

    step: str
    before: dict | None
    after: dict | None
    claims: set
    is_by_column: bool
    forbidden: set

    @property
    def node(self):
        return self.step.partition(":")[0]

    @property
    def born(self):
        return (self.after or self.before)["born"]

    def concerns(self, column):
        """A write of the whole row also claims the columns that its node does not know yet."""
        return column in self.claims or not (self.before and self.after and self.is_by_column)

    @property
    def changed(self):
        return changed_columns(self.before, self.after)


def changed_columns(before, after):
    if before is None or after is None:
        return set(before or after)
    return {column for column in after if after[column] != before[column]}


def amounts(row):
    """The powers of two that the counter of a row consists of."""
    total = int((row or {}).get(COUNTER) or 0)
    return {1 << power for power in range(total.bit_length()) if total >> power & 1}


class History:
    """What has happened to one key."""

    def __init__(self):
        self.writes, self.listed = [], []
        self.is_decided = self.is_accepted = False

    def check(self, row):
        """Yield the kind and the subject of each fault of the final row, which is None if there is none."""
        yield from self._lost(row)
        yield from self._miscounted(row)
        if not self.is_accepted:
            yield from self._forbidden(row)
        if not self.is_decided:
            yield from self._misjudged(row)

    def _lost(self, row):
        known = [row, *self.listed]
        for write in self.writes:
            for column in sorted(write.changed - {"id", COUNTER}) if write.after else ():
                replaced = [other.before for other in self.writes if column in other.changed]
                value = write.after[column]
                if value is not None and not any(one and one.get(column) == value for one in known + replaced):
                    yield "a value is lost without a trace", f"{column} of {write.step}"

    def _miscounted(self, row):
        added = {}
        for write in self.writes:
            added |= dict.fromkeys(amounts(write.after) - amounts(write.before), write)
        for amount in amounts(row) - added.keys():
            yield "a counter has an amount that nobody added", amount
        deleted = [write.before for write in self.writes if write.after is None]
        for amount in added.keys() - set().union(*map(amounts, [row, *deleted, *self.listed])):
            yield "an amount is lost without a trace", added[amount].step

    def _forbidden(self, row):
        inserts = {(write.node, write.born) for write in self.writes if write.before is None}
        for write in self.writes:
            for column in sorted(write.forbidden) if row and (write.node, write.born) not in inserts else ():
                if column.startswith("c") and row[column] is not None and row[column] == write.after[column]:
                    yield "the hub has a value that its site may not write", f"{column} of {write.step}"

    def _misjudged(self, row):
        writes = [write for write in self.writes if write.claims]
        if (row is None) not in {write.after is None for write in self._possible_winners(writes)}:
            yield "a row is missing" if row is None else "a deleted row is back", writes[-1].step
        for column in sorted(row.keys() - {COUNTER}) if row else ():
            winners = self._possible_winners([write for write in writes if write.concerns(column)])
            if winners and all(
                write.after and write.after.get(column, row[column]) != row[column] for write in winners
            ):
                yield "an older value has won", f"{column} of {winners[0].step}"

    def _possible_winners(self, writes):
        """Return the last write that must win against all before it, and the later ones."""
        newest = [write for write in self.writes if write.before is None][-1].born
        sure = [at for at, write in enumerate(writes) if write.born == newest or not write.is_by_column]
        return writes[max(sure, default=0) :]


class Model:
    def __init__(self):
        self.histories = defaultdict(History)

    def note_write(self, step, table, key, before, after, rules):
        """`rules` are those of the table on the writing node."""
        changed = changed_columns(before, after)
        claims = changed - {COUNTER}
        if claims and not rules.is_by_column:
            claims = set(rules.columns)
        while linked := set().union(*(group for group in rules.groups if group & claims)) - claims:
            claims |= linked
        forbidden = changed - rules.updatable if before and after else set()
        self.histories[table, key].writes.append(Write(step, before, after, claims, rules.is_by_column, forbidden))

    def note_conflict(self, entry):
        history = self.histories[entry["relname"], entry["key"]["id"]]
        history.listed.append(entry["losing_row"])
        history.is_decided |= entry["rule"] in ("policy", "discard")

    def note_decision(self, entry, action):
        """An operator has ended an entry of a quarantine."""
        history = self.histories[entry["relname"], entry["key"]["id"]]
        history.is_decided = True
        history.is_accepted |= action == "ACCEPT"

    def check(self, tables):
        """Raise Failure unless the rows of the settled hub follow the rules."""
        for table, rows in tables.items():
            for key in sorted(rows.keys() | {key for name, key in self.histories if name == table}):
                history, row = self.histories[table, key], rows.get(key)
                faults = history.check(row) if history.writes else [("nobody has written a row", "")]
                for kind, subject in faults:
                    steps = "\n".join(write.step for write in history.writes)
                    raise Failure(kind, f"{subject}\nrow {key} of {table}: {row}\nits writes:\n{steps}")
