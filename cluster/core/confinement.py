"""What the gate (R21) needs to know of the state machine, whose commands it cannot read."""

from collections.abc import Iterator, Mapping

from exdbsql.schema.model.objects.admissions import Admission


class Confinement:
    """The rules for a state machine without confined sites. A database overrides them."""

    def admissions(self) -> Mapping[int, Admission]:
        """The confined sites at the applied position, by node ID. A change replaces the mapping."""
        return {}

    def admit(self, cluster: int, command: bytes) -> bytes | None:
        """The command to log in place of the one that a site proposes, or None to refuse it."""
        return None

    def needs_snapshot(self, site: int, index: int, data: bytes) -> bool:
        """Whether a site must get a snapshot in place of the applied COMMAND entry with this index and data."""
        return False

    def view_of(self, site: int) -> frozenset[int]:
        """The parts of the state that a site may have. Sites with equal views get the same entries."""
        return frozenset()

    def redact(self, view: frozenset[int], index: int, command: bytes) -> bytes:
        """The applied command as a site may see it. Its outcome and its effect on the view must be the same."""
        return command

    def snapshot_for(self, site: int) -> Iterator[bytes] | None:
        """The state machine's snapshot as a site may see it, or None if it may see all."""
        return None

    def has_confidential_state(self) -> bool:
        """Whether a site must wait for its snapshot, because the state has a part that it must not see."""
        return False
