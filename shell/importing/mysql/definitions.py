"""Tables as CREATE TABLE and ALTER TABLE define them in MySQL."""

import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from exdbsql.shell.importing.mysql.clauses import TOKEN, Clauses
from exdbsql.shell.importing.mysql.collations import full_name
from exdbsql.shell.importing.mysql.script import DumpError, not_importable

CASE_SENSITIVE: Final = ("_bin", "_cs", "_cs_ks", "binary")  # the endings of collations
_KEY_KINDS: Final = ("PRIMARY", "UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR KEY", "FOREIGN", "CHECK", "KEY", "INDEX")
_STORAGE_OPTIONS: Final = (
    *("ENGINE", "ROW_FORMAT", "KEY_BLOCK_SIZE", "PAGE_CHECKSUM", "TRANSACTIONAL", "PACK_KEYS", "CHECKSUM"),
    *("STATS_PERSISTENT", "STATS_AUTO_RECALC", "DELAY_KEY_WRITE", "MAX_ROWS", "MIN_ROWS", "AVG_ROW_LENGTH"),
    *("STATS_SAMPLE_PAGES", "TABLESPACE", "COMPRESSION", "PAGE_COMPRESSED", "ALGORITHM", "LOCK"),
)
_FIRST: Final = "FIRST"
_OTHER_PARTS: Final = (*_KEY_KINDS, "CONSTRAINT", "PERIOD FOR", "SYSTEM VERSIONING", "PARTITION")
_MOVING_ROWS: Final = re.compile(r"(?i)CONVERT\s+(?:PARTITION|TABLE)\b|EXCHANGE|IMPORT")
_REMOVING_ROWS: Final = re.compile(r"(?i)DROP\s+PARTITION\b|TRUNCATE|DISCARD")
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


Convert = Callable[[SourceColumn | None, SourceColumn | None], None]  # gets a column before and after its change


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
    merging: str = ""  # names an INSERT IGNORE or a REPLACE, whose rows depend on the unique keys
    query: str = ""  # of CREATE TABLE ... SELECT, whose rows are missing
    unknown: list[str] = field(default_factory=list)
    # For each column, the number of values that its usual type in the target cannot hold.
    misfits: Counter[str] = field(default_factory=Counter)
    padded: set[str] = field(default_factory=set)  # the text columns that have a value with trailing spaces

    def create(self, clauses: Clauses) -> None:
        """Reads what follows the name in CREATE TABLE."""
        for element in Clauses(clauses.group()).split():
            self._add(element)
        if not self.columns:
            raise DumpError(f'CREATE TABLE "{self.name}" has no list of columns')
        self._set_options(clauses)
        for column in self.columns.values():  # A later default of the table does not change them.
            column.collation = column.collation or self.collation

    def alter(self, actions: list[Clauses], convert: Convert | None) -> None:
        """Runs the actions of ALTER TABLE. `convert` is None if the table has no rows."""
        for action in sorted(actions, key=lambda each: each.peek() != "AUTO_INCREMENT"):  # New keys start there.
            text = action.rest()
            action, ahead = Clauses(text), Clauses(text)
            verb = ahead.accept("ADD", "MODIFY", "CHANGE", "DROP", "ALTER", "RENAME COLUMN")
            if verb and not ahead.accept(*_OTHER_PARTS):
                ahead.accept("COLUMN")
                is_optional = bool(ahead.accept("IF EXISTS", "IF NOT EXISTS"))
                for each in Clauses(ahead.group()).split() or [ahead]:
                    self._alter_column(verb, each, convert, is_optional=is_optional)
            elif _MOVING_ROWS.match(text) or (_REMOVING_ROWS.match(text) and convert):
                raise not_importable(f"ALTER TABLE {self.name} {text}")
            elif action.accept("ADD"):
                self._add(action)
            elif not action.accept("DISABLE KEYS", "ENABLE KEYS"):
                self._set_options(action)

    def follow_rename(self, old: tuple[str, str], new: tuple[str, str]) -> None:
        """Gives a table its new name, both here and in the foreign keys."""
        for at, key in enumerate(self.keys):
            if (options := Clauses(key.options)).accept("REFERENCES"):
                parent = options.path(self.database)
                path = ".".join(map(_quoted, new if parent == old else parent))
                self.keys[at] = key._replace(options=f"REFERENCES {path} {options.rest()}")
        if (self.database, self.name) == old:
            self.database, self.name = new

    def _alter_column(self, verb: str, clauses: Clauses, convert: Convert | None, *, is_optional: bool) -> None:
        """Replaces the column's object, because `convert` needs the old one."""
        text = clauses.rest()
        clauses = Clauses(text)
        name, order = clauses.value(), list(self.columns)
        old = self.columns.get(name.lower())
        if (old is None) != (verb == "ADD"):
            if is_optional:
                return
            raise DumpError(f'ALTER TABLE: table "{self.name}" has {"already a" if old else "no"} column "{name}"')
        new, place = None, ""
        if verb in ("ADD", "MODIFY", "CHANGE"):
            new, place = self._column(clauses.value() if verb == "CHANGE" else name, clauses)
        elif old and clauses.accept("TO"):
            new = replace(old, name=clauses.value())
        elif old and verb == "ALTER":
            new = replace(old, unknown=list(old.unknown))
            if clauses.accept("DROP DEFAULT"):
                new.default = ""
            elif not (clauses.accept("SET") and _read_attribute(new, clauses)):
                new.unknown.append(clauses.rest())
        at = order.index(name.lower()) if old else len(order)
        del order[at : at + 1]
        if old and (new is None or new.name.lower() != name.lower()):
            del self.columns[name.lower()]
            self._rename_in_keys(old.name, new.name if new else None)
        if new is not None:
            if new.name.lower() in order or place not in (*order, "", _FIRST):
                raise not_importable(f"ALTER TABLE {self.name} {verb} {text}")
            order.insert([_FIRST, *order].index(place) if place else at, new.name.lower())
            self.columns = {key: new if key == new.name.lower() else self.columns[key] for key in order}
        if convert:
            convert(old, new)

    def _rename_in_keys(self, old: str, new: str | None) -> None:
        """Without a new name, the column leaves its indexes, and its constraints are dropped."""

        def renamed(sql: str) -> str:
            return TOKEN.sub(lambda word: _quoted(new or "") if _is_name(word[0], old) else word[0], sql)

        keys = []
        for key in self.keys:
            parts = [part.rest() for part in Clauses(key.body).split()]
            kept = [renamed(part) for part in parts if new or renamed(part) == part]
            if kept and (kept == parts or new or key.kind != "FOREIGN"):
                keys.append(key if kept == parts else key._replace(body=", ".join(kept)))
        self.keys = keys
        for column in self.columns.values():
            column.generated = renamed(column.generated)

    def collations(self) -> dict[str, str]:
        """Returns the collation of each text column."""
        texts = {key: each for key, each in self.columns.items() if each.type.endswith(("char", "text", "enum", "set"))}
        return {
            key: full_name((each.collation or self.collation).lower())
            for key, each in texts.items()
            if not each.holds_json
        }

    def _set_options(self, clauses: Clauses) -> None:
        unknown = []
        while clauses:
            if re.match(r"\(?\s*(?:SELECT|VALUES|TABLE)\b", clauses.peek()):
                self.query = clauses.rest()
            elif clauses.accept("AUTO_INCREMENT"):
                self.next_value = max(self.next_value, clauses.integer())
            elif clauses.accept("COMMENT"):
                self.comment = clauses.value()
            elif clauses.accept("COLLATE", "CHARSET", "CHARACTER SET"):
                self.collation = clauses.value()
            elif clauses.accept(*_STORAGE_OPTIONS):
                clauses.value()
            elif not clauses.accept("DEFAULT", ",", "AS"):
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
        elif part := clauses.accept("PERIOD FOR", "SYSTEM VERSIONING", "PARTITION"):
            self.unknown.append(f"{part} {clauses.rest()}")
        else:
            column, _ = self._column(clauses.value(), clauses)
            self.columns[column.name.lower()] = column

    def _column(self, name: str, clauses: Clauses) -> tuple[SourceColumn, str]:
        """Also returns the column that this one follows, `_FIRST` or ""."""
        if clauses.accept("SERIAL"):
            clauses = Clauses(f"bigint UNSIGNED NOT NULL AUTO_INCREMENT UNIQUE {clauses.rest()}")
        clauses.accept("NATIONAL")
        kind = _SYNONYMS.get(clauses.accept(*_SYNONYMS)) or clauses.take().lower()
        column, place = SourceColumn(name, kind, clauses.values() or ["10"] * (kind == "decimal")), ""
        while clauses:
            if word := clauses.accept(_FIRST, "AFTER"):
                place = word if word == _FIRST else clauses.value().lower()
            elif not (_read_attribute(column, clauses) or self._read_constraint(column, clauses)):
                column.unknown.append(clauses.take())
        return column, place

    def _read_constraint(self, column: SourceColumn, clauses: Clauses) -> bool:
        quoted = _quoted(column.name)
        kind = clauses.accept("PRIMARY", "UNIQUE", "CHECK")
        if kind:
            clauses.accept("KEY")
            body = clauses.group() or quoted
            if body in {f"json_valid({quoted})", f"json_valid({column.name})"}:
                column.holds_json = True
            else:
                self.keys.append(Key(kind, "", body))
        return bool(kind)


def _quoted(name: str) -> str:
    return "`" + name.replace("`", "``") + "`"


def _is_name(token: str, name: str) -> bool:
    return token.lower() in (name.lower(), _quoted(name).lower())


def _read_attribute(column: SourceColumn, clauses: Clauses) -> bool:
    if clauses.accept("UNSIGNED"):
        column.unsigned = True
    elif clauses.accept("NOT NULL"):
        column.not_null = True
    elif clauses.accept("AUTO_INCREMENT"):
        column.auto_increment = True
    elif clauses.accept("COLLATE", "CHARACTER SET", "CHARSET"):
        column.collation = clauses.value()
    elif clauses.accept("BINARY"):
        column.collation = f"{column.collation.partition('_')[0] or 'utf8mb4'}_bin"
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
