"""The base classes of parsed utility statements."""


class Control:
    """A statement that a session executes without the planner."""

    __slots__ = ()


class Independent(Control):
    """A statement that uses neither definitions nor rows, and so can run on a node that lags."""

    __slots__ = ()


class TransactionControl(Independent):
    """A statement that begins or ends a transaction or a savepoint."""

    __slots__ = ()
