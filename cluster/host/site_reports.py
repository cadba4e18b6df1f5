"""What a site tells a voter about its scheduled exchanges. A voter trusts none of it, and only displays it."""

from typing import Any, Final, NamedTuple

MAX_ERROR: Final = 500
_MAX_NUMBER: Final = 1 << 53
_MAX_TIME: Final = 1 << 37


class SiteReport(NamedTuple):
    """A report. Its last success travels as an age, so the two clocks need not agree.

    Attributes:
        last_success: the Unix time since which every schedule has succeeded, or None.
        backlog: the site's own changes that the voter lacks.
        quarantined: the changes that the site has set aside.
        error: that of a failing schedule, or "".
        certificate_expires_at: the earliest end among its certificates as a Unix time, or None.
        schema_version: the version of its dictionary, or None.
    """

    last_success: float | None
    backlog: int
    quarantined: int
    error: str
    certificate_expires_at: int | None = None
    schema_version: int | None = None

    def to_wire(self, now: float) -> list[Any]:
        """Encode the report at a Unix time."""
        age_s = -1 if self.last_success is None else max(0, round(now - self.last_success))
        later = self.certificate_expires_at, self.schema_version
        return [age_s, self.backlog, self.quarantined, _one_line(self.error), *later]

    @staticmethod
    def from_wire(wire: object, now: float) -> SiteReport | None:
        """Decode a report at a Unix time. Return None if it is malformed."""
        match wire:
            case [int(age_s), int(backlog), int(held), str(error), *more] if 0 <= backlog | held < _MAX_NUMBER:
                last_success = now - age_s if 0 <= age_s < now else None
                later = (one if type(one) is int and 0 <= one < _MAX_TIME else None for one in more[:2])
                return SiteReport(last_success, int(backlog), int(held), _one_line(error), *later)
        return None


def _one_line(text: str) -> str:
    return "".join(one if one.isprintable() else " " for one in text[:MAX_ERROR])
