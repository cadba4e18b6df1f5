"""Translates a table with its columns."""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from textwrap import shorten
from typing import Final

from sqlglot import exp

from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.mysql.clauses import Clauses
from exdbsql.shell.importing.mysql.collations import Collation
from exdbsql.shell.importing.mysql.column_types import (
    DATES,
    count_misfits,
    is_rounded_float,
    operand_difference,
    target_type,
    type_difference,
)
from exdbsql.shell.importing.mysql.constants import CONSTANT, NUMBER_TYPES, TEXT_TYPES, ConstantError, converter
from exdbsql.shell.importing.mysql.definitions import CASE_SENSITIVE, SourceColumn, SourceTable
from exdbsql.shell.importing.mysql.operands import ENUM_TEXT, EXACT_ENUM_TEXT, EXACT_TEXT
from exdbsql.shell.importing.mysql.rewrites import MySQLTranslator
from exdbsql.shell.importing.steps import Definition, Name
from exdbsql.shell.importing.translation.expressions import Column, Relation, UntranslatableError
from exdbsql.shell.importing.translation.names import SYSTEM_COLUMNS, Namespace, literal, qualified, quote

_ARITHMETIC: Final = ("add", "sub", "mul", "div", "intdiv", "mod")
_NOT_IMMUTABLE: Final = re.compile(r"\b(?:TO_CHAR|CONCAT_WS)\(|CURRENT_|LOCALTIME")


@dataclass
class TargetTable:
    """The translation of a table."""

    source: SourceTable
    name: Name
    translator: MySQLTranslator
    columns: dict[str, Column] = field(default_factory=dict)  # by the source's name in lower case
    generated: set[str] = field(default_factory=set)
    identities: set[str] = field(default_factory=set)
    after: list[Definition] = field(default_factory=list)
    differences: list[tuple[str, str, Verdict]] = field(default_factory=list)  # a column and what differs for it
    collations: dict[str, Collation] = field(default_factory=dict)
    # For the columns that lack their collation, a template of an index key that has it.
    unique_keys: dict[str, str] = field(default_factory=dict)

    def choose_columns(self, override: Callable[[str], str | None], *, keep_case: bool) -> Namespace:
        """Chooses the names and types. `override` returns the user's type for a column."""
        names = Namespace(keep_case=keep_case, reserved=SYSTEM_COLUMNS)
        keys = [Clauses(key.body) for key in self.source.keys if key.kind in {"PRIMARY", "FOREIGN"}]
        # A key is never boolean, so that both sides of a foreign key agree.
        key_columns = {part.value().lower() for key in keys for part in key.split()}
        for key, column in self.source.columns.items():
            chosen = override(column.name) or self._type(column, is_key=column.auto_increment or key in key_columns)
            self.columns[key] = Column(names.add(column.name, self._subject("column", column)), chosen)
        return names

    @property
    def relation(self) -> Relation:
        """The table for expressions, with the types that mark how MySQL compares its text."""
        columns, collations = {}, self.source.collations()
        for key, column in self.source.columns.items():
            name, type_name, _ = self.columns[key]
            exact = collations.get(key, "binary").endswith(CASE_SENSITIVE)
            if column.type in {"enum", "set"}:
                type_name = EXACT_ENUM_TEXT if exact else ENUM_TEXT
            elif type_name.startswith(TEXT_TYPES):
                type_name = EXACT_TEXT if exact else "text"
            columns[column.name] = Column(name, type_name, operand_difference(column))
        return Relation(self.name, columns)

    def create(self, constraints: list[str]) -> str:
        """Returns CREATE TABLE, and adds the parts that the target may refuse to `after`."""
        lines = [" ".join(self._column(key, column)) for key, column in self.source.columns.items()]
        if self.source.comment:
            comment = f"COMMENT ON TABLE {qualified(self.name)} IS {literal(self.source.comment)}"
            self.after.append(Definition(f'comment on "{self.source.name}"', comment))
        return f"CREATE TABLE {qualified(self.name)} (\n    " + ",\n    ".join(lines + constraints) + "\n)"

    def update_trigger(self, names: Namespace) -> Iterator[Definition]:
        """Yields the trigger for ON UPDATE CURRENT_TIMESTAMP, which acts only if the row changes."""
        stamps = {
            quote(self.columns[key].name): _clock(each) for key, each in self.source.columns.items() if each.on_update
        }
        if not stamps:
            return
        stored = [quote(column.name) for key, column in self.columns.items() if key not in self.generated]
        new, old = (", ".join(f"{row}.{name}" for name in stored) for row in ("NEW", "OLD"))
        steps = "".join(
            f"IF NEW.{name} IS NOT DISTINCT FROM OLD.{name} THEN NEW.{name} := {clock}; END IF; "
            for name, clock in stamps.items()
        )
        # Generated columns are not yet computed in NEW, so whole rows would always differ.
        new, old = (f"ROW({new})", f"ROW({old})") if self.generated else ("NEW", "OLD")
        exact = '::text COLLATE "C"' * bool(self.collations)  # A new spelling is a change.
        changed = f"{new}{exact} IS DISTINCT FROM {old}{exact}"
        body = literal(f"BEGIN IF {changed} THEN {steps}END IF; RETURN NEW; END")
        function = qualified(Name(self.name.schema, names.add(f"{self.name.name}_on_update")))
        subject = f'ON UPDATE of table "{self.source.name}"'
        yield Definition(subject, f"CREATE OR REPLACE FUNCTION {function}() RETURNS trigger LANGUAGE plpgsql AS {body}")
        event = f"BEFORE UPDATE ON {qualified(self.name)} FOR EACH ROW"
        yield Definition(subject, f"CREATE TRIGGER on_update {event} EXECUTE FUNCTION {function}()")

    def _type(self, column: SourceColumn, *, is_key: bool) -> str:
        unseen = bool(column.generated) and not self._has_values(column)  # Values may be other than 0 and 1.
        chosen = target_type(column, has_misfits=self._has_misfits(column), keep_number=is_key or unseen)
        if difference := type_difference(column, chosen):
            self.differences.append((column.name, *difference))
        return chosen

    def _has_values(self, column: SourceColumn) -> bool:
        """mysqldump leaves out the values of a generated column."""
        return column.name.lower() in self.source.misfits

    def _has_misfits(self, column: SourceColumn) -> bool:
        default = [column.default.encode(errors="surrogateescape")] if CONSTANT.fullmatch(column.default) else []
        return bool(self.source.misfits[column.name.lower()] or count_misfits(column, default))

    def _column(self, key: str, column: SourceColumn) -> Iterator[str]:
        target = self.columns[key]
        yield f"{quote(target.name)} {target.type}"
        if key in self.collations:
            yield f"COLLATE {self.collations[key].sql}"
        differences = self.translator.collect_differences()
        try:
            yield from self._value_clause(key, column)
            self.differences += [(column.name, each, Finding.LOST_RULE) for each in sorted(differences)]
        except UntranslatableError as error:
            what = "the expression (the column has only what the dump holds)" if column.generated else "the default"
            is_empty = column.generated and not self._has_values(column)
            verdict = Finding.CONVERTED_VALUES if is_empty else Finding.LOST_RULE
            self.differences.append((column.name, f"{what} is left out: {error}", verdict))
        if column.type in DATES and target.type.startswith(("date", "timestamp")) and self._has_misfits(column):
            self.differences.append(
                (column.name, "zero dates became NULL, and NULL is allowed", Finding.CONVERTED_VALUES)
            )
        elif column.not_null and (key in self.generated or not column.generated):
            yield "NOT NULL"
        if condition := self._domain(column, target):
            yield f"CHECK ({condition})"
        if column.unknown:
            self.differences.append(
                (column.name, f"{shorten(' '.join(column.unknown), 60)} is left out", Finding.LOST_RULE)
            )
        if column.comment:
            comment = f"COMMENT ON COLUMN {qualified(self.name)}.{quote(target.name)} IS {literal(column.comment)}"
            self.after.append(Definition(self._subject("comment on", column), comment))

    def _value_clause(self, key: str, column: SourceColumn) -> Iterator[str]:
        target = self.columns[key]
        if column.auto_increment:
            if "int" not in target.type:
                raise UntranslatableError(f"AUTO_INCREMENT needs an integer type, not {target.type}")
            self.identities.add(key)
            yield "GENERATED BY DEFAULT AS IDENTITY"
        elif column.generated:
            yield f"GENERATED ALWAYS AS ({self._generation(column, target)}) STORED"
            self.generated.add(key)
        elif CONSTANT.fullmatch(column.default):
            if (text := _constant_default(column, target)) is not None:
                yield f"DEFAULT {literal(text)}"
        elif column.default:
            value = self.translator.value(column.default, self.relation, target.type)
            alter = f"ALTER TABLE {qualified(self.name)} ALTER COLUMN {quote(target.name)} SET DEFAULT {value}"
            self.after.append(Definition(self._subject("default of", column), alter))
        elif column.type == "enum" and column.not_null and column.arguments and target.type.startswith(TEXT_TYPES):
            yield f"DEFAULT {literal(column.arguments[0])}"  # MySQL's implicit default

    def _generation(self, column: SourceColumn, target: Column) -> str:
        for reference in self.translator.parse(column.generated).find_all(exp.Column):
            other = self.source.columns.get(reference.name.lower())
            if other and (other.generated or other.type == "timestamp"):
                raise UntranslatableError("it reads a generated column or a timestamp")
            if other and other.type == "float":
                self._recomputing_differs(column, f'the dump has only rounded values of "{other.name}"')
            is_number = reference.parent and reference.parent.key in _ARITHMETIC  # Leading zeros do not count.
            if other and (difference := operand_difference(other)) and (is_rounded_float(other) or not is_number):
                self._recomputing_differs(column, difference)
        if is_rounded_float(column):
            self._recomputing_differs(column, "its result is not rounded to the declared decimal places")
        value = self.translator.value(column.generated, self.relation, target.type)
        if _NOT_IMMUTABLE.search(value):
            raise UntranslatableError("its translation is not immutable")
        return value

    def _recomputing_differs(self, column: SourceColumn, reason: str) -> None:
        """Keeps the dump's values of a generated column. If the dump has none, the expression stays, with a note."""
        if self._has_values(column):
            raise UntranslatableError(reason)
        self.translator.differences.add(reason)

    def _domain(self, column: SourceColumn, target: Column) -> str | None:
        """Returns the condition that the source's type implies."""
        name, labels = quote(target.name), ", ".join(map(literal, column.arguments))
        name += ' COLLATE "C"' * (column.name.lower() in self.collations)  # A label has one spelling.
        if column.type == "enum" and target.type == "text":
            # Outside strict mode, MySQL stores an invalid label as ''.
            return f"{name} IN ({labels}, '')" if self._has_misfits(column) else f"{name} IN ({labels})"
        if column.arguments == ["0"] and target.type == "varchar(1)":
            return f"{name} = ''"
        if column.type == "set" and target.type == "text":
            return f"string_to_array({name}, ',') <@ ARRAY[{labels}]"
        return f"{name} >= 0" if column.unsigned and target.type.startswith(NUMBER_TYPES) else None

    def _subject(self, kind: str, column: SourceColumn) -> str:
        return f'{kind} "{self.source.name}.{column.name}"'


def _clock(column: SourceColumn) -> str:
    """A column without fractions would round the time up into the next second."""
    return "statement_timestamp()" if column.arguments else "date_trunc('second', statement_timestamp())"


def _constant_default(column: SourceColumn, target: Column) -> str | None:
    try:
        convert = converter(column.type, column.arguments, target.type, "utf-8", "+00:00")
        return convert(column.default.encode(errors="surrogateescape"))
    except UnicodeDecodeError as error:
        raise UntranslatableError("it is not valid UTF-8") from error
    except ConstantError as error:
        raise UntranslatableError(str(error)) from error
