"""The forms that a database may use in its logs and definitions. They depend on its cluster's feature level."""

from collections.abc import Callable


class Features:
    """What the active feature level allows. Replication sets these attributes.

    Attributes:
        sends_keys: whether entries carry index keys and the origins of moved rows. That needs a cluster at level 3.
        records_layouts: whether DDL maintains the dictionary's row layouts, which need level 3.
        marks_redefinitions: whether the certification history may have the key `REDEFINED`, which needs level 5.
        has_level_4, has_level_5, has_level_6: tell whether that level is active. A standalone database has every level.
        before_ddl: called before each DDL statement on permanent objects. It tells whether level 3 is active.
    """

    __slots__ = (
        "before_ddl",
        "has_level_4",
        "has_level_5",
        "has_level_6",
        "marks_redefinitions",
        "records_layouts",
        "sends_keys",
    )

    def __init__(self) -> None:
        self.sends_keys = self.marks_redefinitions = False
        self.records_layouts = True
        self.has_level_4: Callable[[], bool] = lambda: True
        self.has_level_5: Callable[[], bool] = lambda: True
        self.has_level_6: Callable[[], bool] = lambda: True
        self.before_ddl: Callable[[], bool] | None = None
