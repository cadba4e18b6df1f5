"""The home of a database: the only voter that serves it. :mod:`exdbsql.replication.homes` has the rules."""

from typing import NamedTuple


class Home(NamedTuple):
    """The entry of a database in the dictionary. The home is *open* if it awaits no voter.

    Attributes:
        node: the ID of the voter.
        version: that of the dictionary which got this entry. It tells two moves between the same voters apart.
        awaited: the voters whose rows `node` must gather before it opens.
        fallback: the voter that opens if that gather fails, or None if the database then has no home.
    """

    node: int
    version: int
    awaited: tuple[int, ...] = ()
    fallback: int | None = None


class HomeChange(NamedTuple):
    """Replaces an entry, unless it has changed meanwhile. None stands for no home."""

    old: Home | None
    new: Home | None
