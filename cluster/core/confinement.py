"""What the gate (R21) needs to know of the state machine, whose commands it cannot read."""

from collections.abc import Mapping

from exdbsql.schema.model.objects.admissions import Admission


class Confinement:
    """The rules for a state machine without confined sites. A database overrides them."""

    def admissions(self) -> Mapping[int, Admission]:
        """The confined sites at the applied position, by node ID. A change replaces the mapping."""
        return {}

    def admit(self, cluster: int, command: bytes) -> bytes | None:
        """The command to log in place of the one that a site proposes, or None to refuse it."""
        return None

    def redact(self, command: bytes) -> bytes:
        """The command as a site may see it. Its effect on the replicated state must be the same."""
        return command

    def is_confidential(self, data: bytes) -> bool:
        """Whether a site must get a snapshot in place of the COMMAND entry with this data."""
        return False

    def has_confidential_state(self) -> bool:
        """Whether a site must wait for its snapshot, because the state has a part of such a command."""
        return False
