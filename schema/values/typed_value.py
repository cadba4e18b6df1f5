"""The base class of the values of the types in :mod:`exdbsql.extensions`."""


class TypedValue:
    """An immutable value that knows its type. Its ``==``, ``hash`` and ``<`` follow SQL, and `str` gives its text form.

    The codec, the drivers and the shell handle such a value through its `TypeDefinition` alone.
    """

    __slots__ = ()

    @property
    def type_name(self) -> str:
        """The name of its `TypeDefinition`."""
        raise NotImplementedError
