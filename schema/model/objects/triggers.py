"""Definitions of triggers."""

from typing import Final, Literal

from exdbsql.schema.extensions.manifests import manifests
from exdbsql.schema.lexer.stored_names import sibling_name
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass

Timing = Literal["BEFORE", "AFTER", "INSTEAD OF"]
Event = Literal["INSERT", "UPDATE", "DELETE", "TRUNCATE"]
Firing = Literal["origin", "disabled", "replica", "always"]
FIRING_WORDS: Final[dict[Firing, tuple[str, ...]]] = {
    "origin": ("enable",),
    "disabled": ("disable",),
    "replica": ("enable", "replica"),
    "always": ("enable", "always"),
}
BUILT_IN_TRIGGER_FUNCTIONS: Final = {"suppress_redundant_updates_trigger": None} | {
    name: manifest for manifest in manifests() for name in manifest.trigger_functions
}
"""By name, the folder that supplies the function, or None if the engine does."""
EVENTS: Final[tuple[Event, ...]] = ("INSERT", "DELETE", "UPDATE", "TRUNCATE")
"""In the order in which a trigger lists them."""


@lazy_dataclass(frozen=True)
class Trigger:
    """A trigger on a table or view.

    Attributes:
        relation, function: stored names.
        columns: those of UPDATE OF.
        condition: the canonical SQL text of WHEN, over ``old`` and ``new``.
        old_table, new_table: the names of the transition tables.
        firing: the values of ``session_replication_role`` under which it fires.
    """

    name: str
    relation: str
    timing: Timing
    events: tuple[Event, ...]
    function: str
    for_each_row: bool = False
    arguments: tuple[str, ...] = ()
    columns: tuple[str, ...] = ()
    condition: str | None = None
    old_table: str | None = None
    new_table: str | None = None
    is_constraint: bool = False
    is_deferrable: bool = False
    is_initially_deferred: bool = False
    firing: Firing = "origin"
    comment: str | None = None

    @property
    def constraint_name(self) -> str | None:
        """The stored name by which SET CONSTRAINTS knows a constraint trigger."""
        return sibling_name(self.relation, self.name) if self.is_constraint else None
