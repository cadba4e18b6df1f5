"""Notices and warnings: messages to the client that do not fail the statement."""

from typing import Final, Self

_SEVERITIES: Final = ("DEBUG", "LOG", "INFO", "NOTICE", "WARNING")


class Notice(str):
    """A message with a SQLSTATE. Its text begins with the severity, as in ``WARNING: ...``.

    A plain string serves as a notice with the general SQLSTATE of its severity: 01000 for a warning, otherwise 00000.

    Attributes:
        sqlstate: the code that PostgreSQL gives the message.
        is_native_only: whether PostgreSQL's clients do not receive it, because they expect no message here.
        fields: the values of detail, hint, context, schema, table, column, constraint and datatype that it has.
    """

    sqlstate: str
    is_native_only: bool
    fields: dict[str, str]

    def __new__(cls, text: str, sqlstate: str = "", *, is_native_only: bool = False, **fields: str | None) -> Self:
        notice = super().__new__(cls, text)
        notice.sqlstate = sqlstate or ("01000" if text.startswith("WARNING") else "00000")
        notice.is_native_only = is_native_only
        notice.fields = {name: value for name, value in fields.items() if value is not None}
        return notice

    @property
    def severity(self) -> str:
        """The word that the text begins with, or NOTICE."""
        word = self.partition(":")[0]
        return word if word in _SEVERITIES else "NOTICE"

    @property
    def level(self) -> str:
        """The severity as a value of `client_min_messages`."""
        return self.severity.lower()

    @property
    def full_text(self) -> str:
        """The text, with a line each for the detail and the hint."""
        lines = [f"{name.upper()}: {self.fields[name]}" for name in ("detail", "hint") if name in self.fields]
        return "\n".join([str(self), *lines])

    @classmethod
    def of(cls, text: str) -> Notice:
        """The notice itself, or the notice for a plain string."""
        return text if isinstance(text, Notice) else cls(text)

    def reworded(self, text: str) -> Notice:
        """The same notice with another text."""
        return Notice(text, self.sqlstate, is_native_only=self.is_native_only, **self.fields)
