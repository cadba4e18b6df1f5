"""Tables as CREATE TABLE and ALTER TABLE define them in MySQL."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from exdbsql.shell.importing.mysql.clauses import Clauses
from exdbsql.shell.importing.mysql.script import DumpError

CASE_SENSITIVE: Final = ("_bin", "_cs", "_cs_ks", "binary")  # the endings of collations
_KEY_KINDS: Final = ("PRIMARY", "UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR KEY", "FOREIGN", "CHECK", "KEY", "INDEX")
_STORAGE_OPTIONS: Final = (
    *("ENGINE", "ROW_FORMAT", "KEY_BLOCK_SIZE", "PAGE_CHECKSUM", "TRANSACTIONAL", "PACK_KEYS", "CHECKSUM"),
    *("STATS_PERSISTENT", "STATS_AUTO_RECALC", "DELAY_KEY_WRITE", "MAX_ROWS", "MIN_ROWS", "AVG_ROW_LENGTH"),
)
_SYNONYMS: Final = {
    **dict.fromkeys(["NVARCHAR", "CHARACTER VARYING", "CHAR VARYING", "NCHAR VARYING"], "varchar"),
    "NCHAR": "char",
    "CHARACTER": "char",
    "DEC": "decimal",
    "FIXED": "decimal",
    "NUMERIC": "decimal",
    "INT1": "tinyint",
    "INT2": "smallint",
    "INT3": "mediumint",
    "INT4": "int",
    "INT8": "bigint",
    "FLOAT4": "float",
    "FLOAT8": "double",
    "DOUBLE PRECISION": "double",
}


@dataclass
class SourceColumn:
    """A column. Its expressions are in MySQL's dialect."""

    name: str
    type: str
    arguments: list[str]
    unsigned: bool = False
    not_null: bool = False
    auto_increment: bool = False
    on_update: bool = False
    holds_json: bool = False
    collation: str = ""
    default: str = ""
    generated: str = ""
    comment: str = ""
    unknown: list[str] = field(default_factory=list)


class Key(NamedTuple):
    """An index or constraint."""

    kind: str
    name: str
    body: str  # the columns or the condition
    options: str = ""


@dataclass
class SourceTable:
    """A table. It has no columns if the dump holds only its rows."""

    database: str
    name: str
    columns: dict[str, SourceColumn] = field(default_factory=dict)  # by name in lower case
    keys: list[Key] = field(default_factory=list)
    collation: str = ""
    comment: str = ""
    next_value: int = 1
    unknown: list[str] = field(default_factory=list)
    # For each column, the number of values that its usual type in the target cannot hold.
    misfits: Counter[str] = field(default_factory=Counter)

    def create(self, clauses: Clauses) -> None:
        """Reads what follows the name in CREATE TABLE."""
        for element in Clauses(clauses.group()).split():
            self._add(element)
        if not self.columns:
            raise DumpError(f'CREATE TABLE "{self.name}" has no list of columns')
        self._set_options(clauses)

    def alter(self, clauses: Clauses) -> None:
        """Reads what follows the name in ALTER TABLE, where phpMyAdmin puts keys and AUTO_INCREMENT."""
        for action in clauses.split():
            if action.accept("ADD COLUMN", "ADD", "MODIFY COLUMN", "MODIFY"):
                self._add(action)
            elif not action.accept("DISABLE KEYS", "ENABLE KEYS"):
                self._set_options(action)

    def collations(self) -> dict[str, str]:
        """Returns the collation or character set of each text column. It is "" if the dump names none."""
        texts = {key: each for key, each in self.columns.items() if each.type.endswith(("char", "text", "enum", "set"))}
        return {key: (each.collation or self.collation).lower() for key, each in texts.items() if not each.holds_json}

    def _set_options(self, clauses: Clauses) -> None:
        unknown = []
        while clauses:
            if clauses.accept("AUTO_INCREMENT"):
                self.next_value = max(self.next_value, clauses.integer())
            elif clauses.accept("COMMENT"):
                self.comment = clauses.value()
            elif clauses.accept("COLLATE", "CHARSET", "CHARACTER SET"):
                self.collation = clauses.value()
            elif clauses.accept(*_STORAGE_OPTIONS):
                clauses.value()
            elif not clauses.accept("DEFAULT", ","):
                unknown.append(clauses.take())
        if unknown:
            self.unknown.append(" ".join(unknown))

    def _add(self, clauses: Clauses) -> None:
        name = clauses.value() if clauses.accept("CONSTRAINT") and clauses.peek() not in _KEY_KINDS else ""
        if kind := clauses.accept(*_KEY_KINDS):
            clauses.accept("KEY", "INDEX")
            while not clauses.peek().startswith("("):
                if not clauses.accept("USING BTREE", "USING HASH"):
                    name = clauses.value()
            self.keys.append(Key(kind, name, clauses.group(), clauses.rest()))
        elif clauses.accept("PERIOD FOR"):
            self.unknown.append(f"PERIOD FOR {clauses.rest()}")
        else:
            name = clauses.value()
            if clauses.accept("SERIAL"):
                clauses = Clauses(f"bigint UNSIGNED NOT NULL AUTO_INCREMENT UNIQUE {clauses.rest()}")
            clauses.accept("NATIONAL")
            kind = _SYNONYMS.get(clauses.accept(*_SYNONYMS)) or clauses.take().lower()
            column = SourceColumn(name, kind, clauses.values() or ["10"] * (kind == "decimal"))
            self.columns[column.name.lower()] = column
            while clauses:
                if not (_read_attribute(column, clauses) or self._read_constraint(column, clauses)):
                    column.unknown.append(clauses.take())

    def _read_constraint(self, column: SourceColumn, clauses: Clauses) -> bool:
        quoted = "`" + column.name.replace("`", "``") + "`"
        kind = clauses.accept("PRIMARY", "UNIQUE", "CHECK")
        if kind:
            clauses.accept("KEY")
            body = clauses.group() or quoted
            if body in {f"json_valid({quoted})", f"json_valid({column.name})"}:
                column.holds_json = True
            else:
                self.keys.append(Key(kind, "", body))
        return bool(kind)


def _read_attribute(column: SourceColumn, clauses: Clauses) -> bool:
    if clauses.accept("UNSIGNED"):
        column.unsigned = True
    elif clauses.accept("NOT NULL"):
        column.not_null = True
    elif clauses.accept("AUTO_INCREMENT"):
        column.auto_increment = True
    elif clauses.accept("COLLATE", "CHARACTER SET", "CHARSET"):
        column.collation = clauses.value()
    elif clauses.accept("DEFAULT"):
        column.default = "" if clauses.accept("NULL") else _operand(clauses)
    elif clauses.accept("ON UPDATE"):
        column.on_update = bool(_operand(clauses))
    elif clauses.accept("GENERATED ALWAYS AS", "AS"):
        column.generated = clauses.group()
    elif clauses.accept("COMMENT"):
        column.comment = clauses.value()
    else:
        return bool(clauses.accept("NULL", "SIGNED", "STORED", "VIRTUAL", "PERSISTENT"))
    return True


def _operand(clauses: Clauses) -> str:
    first = clauses.take()
    return first + clauses.take() if clauses.peek().startswith(("(", "'")) else first
