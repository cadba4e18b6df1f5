"""The type ``aclitem`` (PostgreSQL's manual, section 5.7). A value is its canonical text, which names the roles."""

import re
from typing import Any, Final, NamedTuple

from exdbsql.schema.types.registry import BinaryForm, TypeDefinition
from exdbsql.schema.types.value_size import text_size
from exdbsql.schema.values.conversion import Conversions, mismatch, unreadable

LETTERS: Final = {
    "INSERT": "a", "SELECT": "r", "UPDATE": "w", "DELETE": "d", "TRUNCATE": "D", "REFERENCES": "x", "TRIGGER": "t",
    "EXECUTE": "X", "USAGE": "U", "CREATE": "C", "TEMPORARY": "T", "CONNECT": "c", "SET": "s", "ALTER SYSTEM": "A",
}  # fmt: skip
_ROLE: Final = r'\w+|"(?>[^"]|"")++"'
_ITEM: Final = rf"\s*+(?:(?:group|user)\s++)?({_ROLE})?\s*=((?>[{''.join(LETTERS.values())}]\*?)*+)/\s*({_ROLE})\s*"


class AclItem(NamedTuple):
    """What one role has granted to another.

    Attributes:
        grantee: empty for PUBLIC.
        privileges: each with its grant option.
    """

    grantee: str
    grantor: str
    privileges: dict[str, bool]

    @classmethod
    def parse(cls, text: str) -> AclItem:
        """Read ``grantee=letters/grantor``. Raises DataError 22P02."""
        if (found := re.fullmatch(_ITEM, text)) is None:
            raise unreadable("aclitem", text)
        grantee, letters, grantor = found.groups("")
        privileges = {name: f"{letter}*" in letters for name, letter in LETTERS.items() if letter in letters}
        return cls(_unquoted(grantee), _unquoted(grantor), privileges)

    def __str__(self) -> str:
        letters = (letter + "*" * self.privileges[name] for name, letter in LETTERS.items() if name in self.privileges)
        return f"{quoted_role(self.grantee)}={''.join(letters)}/{quoted_role(self.grantor)}"


def quoted_role(name: str) -> str:
    """A role's name within an item."""
    return name if re.fullmatch(r"\w*", name, re.ASCII) else '"' + name.replace('"', '""') + '"'


def _unquoted(name: str) -> str:
    return name[1:-1].replace('""', '"') if name.startswith('"') else name


def _coerce(value: Any) -> str | None:
    if value is not None and not isinstance(value, str):
        raise mismatch("aclitem", value)
    return None if value is None else str(AclItem.parse(value))


TYPES: Final = (
    TypeDefinition(
        "aclitem", "aclitem", 1033, 1034, 12, "Uip", text_size,
        lambda _: Conversions(None, None, _coerce, _coerce, str),
        ("aclitem",), base="text", binary=BinaryForm(str.encode, lambda data: _coerce(data.decode())),
    ),
)  # fmt: skip
