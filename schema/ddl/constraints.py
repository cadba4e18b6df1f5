"""Parses the table constraints and column constraints of CREATE TABLE.

An error in a single clause is reported at that clause. Keys and checks may refer to later columns, so `TableDraft`
holds them with their positions until all columns are known.
"""

from dataclasses import field, replace
from typing import Final

from exdbsql.schema import sqlstate
from exdbsql.schema.ddl.foreign_keys import read_references, read_timing
from exdbsql.schema.ddl.names import read_column_names, read_located_columns
from exdbsql.schema.ddl.sequences import read_identity_kind, read_sequence_options
from exdbsql.schema.ddl.storage import (
    accept_column_storage,
    accept_tablespace,
    read_collation,
    read_parameters,
)
from exdbsql.schema.lexer.tokens import Token, TokenKind
from exdbsql.schema.model.objects.sequences import SequenceOptions
from exdbsql.schema.model.objects.table import Column, ForeignKey, Identity, IndexDef, UniqueKey
from exdbsql.schema.model.table_rules import require_new_constraint, require_single_primary_key
from exdbsql.schema.model.text.expressions import default_expression
from exdbsql.schema.structures.lazy_dataclasses import lazy_dataclass
from exdbsql.schema.syntax.reader import END
from exdbsql.schema.types.utility_reader import UtilityReader
from exdbsql.schema.versioning.overrides import overridable

# Where a DEFAULT's expression ends: PostgreSQL's b_expr cannot hold these outside parentheses.
_AFTER_DEFAULT: Final = (
    "not", "null", "constraint", "primary", "unique", "check", "default", "references", "generated", "collate",
    "deferrable", "initially",
)  # fmt: skip


@lazy_dataclass()
class TableDraft:
    """A table definition that is being parsed.

    Attributes:
        checks: name, and the offsets between which the expression stands.
        key_columns: of each key of the table, the columns and their offsets.
        included: the INCLUDE columns of keys, with their offsets.
        constraint_names: those that were written, keys and checks.
        generated: of each generated column, its name and the offsets between which the expression stands.
        sequences: of each serial or identity column, its name and the options of its sequence.
        not_null: the columns of the NOT NULL constraints that are written as constraints of the table.
        no_inherit: a CHECK or NOT NULL has NO INHERIT.
    """

    name: str
    columns: list[Column] = field(default_factory=list)
    primary_key: UniqueKey | None = None
    uniques: list[UniqueKey] = field(default_factory=list)
    checks: list[tuple[str, tuple[int, int]]] = field(default_factory=list)
    key_columns: list[list[tuple[str, int]]] = field(default_factory=list)
    included: list[tuple[str, int]] = field(default_factory=list)
    constraint_names: list[str] = field(default_factory=list)
    foreign_keys: list[ForeignKey] = field(default_factory=list)
    exclusions: list[IndexDef] = field(default_factory=list)
    generated: list[tuple[str, tuple[int, int]]] = field(default_factory=list)
    sequences: list[tuple[str, SequenceOptions]] = field(default_factory=list)
    not_null: list[str] = field(default_factory=list)
    no_inherit: bool = False

    def add_key(self, key: UniqueKey, *, primary: bool) -> None:
        """Add a PRIMARY KEY or UNIQUE constraint. Raises ProgrammingError 42P16 for a second primary key."""
        if primary:
            exists = self.primary_key is not None or any(other.is_primary for other in self.uniques)
            require_single_primary_key(self.name, exists=exists)
        if primary and not key.deferrable:
            self.primary_key = key
        elif primary:
            self.uniques.insert(0, replace(key, is_primary=True))
        else:
            self.uniques.append(key)


def read_constraint_name(reader: UtilityReader, draft: TableDraft) -> str:
    """Consume ``CONSTRAINT name`` if it comes next. Return the name, or ""."""
    if not reader.accept("constraint"):
        return ""
    token = reader.token()
    name = reader.name("a constraint name")
    with reader.locating(token):
        require_new_constraint(draft.name, name, draft.constraint_names)
    draft.constraint_names.append(name)
    return name


def read_table_constraint(reader: UtilityReader, draft: TableDraft) -> bool:
    """Consumes a constraint of the table, if one comes next. :mod:`.exclusions` reads EXCLUDE."""
    name = read_constraint_name(reader, draft)
    token = reader.token()
    if reader.accept("foreign", "key"):
        columns = read_column_names(reader)
        reader.expect("references")
        draft.foreign_keys.append(read_references(reader, name, columns))
    elif reader.accept("check"):
        draft.checks.append((name, reader.inside_parentheses()))
        draft.no_inherit |= reader.accept("no", "inherit")
    elif reader.accept("primary"):
        reader.expect("key")
        _read_table_key(reader, draft, name, primary=True, at=token)
    elif reader.accept("unique"):
        _read_table_key(reader, draft, name, primary=False, at=token)
    elif reader.accept("not", "null"):
        draft.not_null.append(reader.name("a column name"))
        draft.no_inherit |= reader.accept("no", "inherit")
    elif name:
        raise reader.error(expected="PRIMARY KEY, UNIQUE, CHECK, EXCLUDE or FOREIGN KEY")
    else:
        return False
    _refuse_timing(reader)
    return True


def _read_table_key(reader: UtilityReader, draft: TableDraft, name: str, *, primary: bool, at: Token | None) -> None:
    if reader.next_is("using"):
        raise reader.unsupported("USING INDEX in CREATE TABLE")
    nulls_equal = not primary and _read_nulls_not_distinct(reader)
    parts = read_located_columns(reader)
    draft.key_columns.append(parts)
    included = read_located_columns(reader) if reader.accept("include") else []
    draft.included += included
    columns, include = (tuple(column for column, _ in one) for one in (parts, included))
    key = UniqueKey(name, columns, *_read_key_options(reader), nulls_equal, include=include)
    with reader.locating(at):
        draft.add_key(key, primary=primary)


def read_column_constraint(reader: UtilityReader, draft: TableDraft, seen: set[str]) -> bool:
    """Consumes a constraint of the newest column, if one comes next; `seen` holds those that may come only once."""
    name = read_constraint_name(reader, draft)
    column = draft.columns[-1]
    token = reader.token()
    if not name and reader.next_is("collate"):
        draft.columns[-1] = replace(column, collation=read_collation(reader, column.type))
        return True
    if not name and accept_column_storage(reader):
        return True
    if reader.accept("not", "null"):
        _note_nullability(reader, token, seen, "not null", column)
        draft.columns[-1] = replace(column, not_null=True)
        draft.no_inherit |= reader.accept("no", "inherit")
    elif reader.accept("null"):
        _note_nullability(reader, token, seen, "null", column)
    elif reader.accept("default"):
        if "default" in seen:
            raise reader.invalid(f'multiple default values specified for column "{column.name}"', token)
        seen.add("default")
        _refuse_second_value(reader, draft, token)
        draft.columns[-1] = replace(column, default=_read_default(reader, column))
    elif reader.accept("primary"):
        reader.expect("key")
        _note_nullability(reader, token, seen, "not null", column)
        key = UniqueKey(name, (column.name,), *_read_key_options(reader))
        with reader.locating(token):
            draft.add_key(key, primary=True)
    elif reader.accept("unique"):
        nulls_equal = _read_nulls_not_distinct(reader)
        draft.add_key(UniqueKey(name, (column.name,), *_read_key_options(reader), nulls_equal), primary=False)
    elif reader.accept("check"):
        draft.checks.append((name, reader.inside_parentheses()))
        draft.no_inherit |= reader.accept("no", "inherit")
    elif reader.accept("references"):
        draft.foreign_keys.append(read_references(reader, name, (column.name,)))
    elif reader.accept("generated"):
        _refuse_second_value(reader, draft, token)
        _read_generated(reader, draft)
    elif name:
        raise reader.error(expected="NOT NULL, DEFAULT, PRIMARY KEY, UNIQUE, CHECK or REFERENCES")
    else:
        return _expect_column_end(reader)
    _refuse_timing(reader)
    return True


def _refuse_second_value(reader: UtilityReader, draft: TableDraft, at: Token | None) -> None:
    """A column has a default, or is generated, or takes from a sequence: one of these (42601)."""
    column = draft.columns[-1]
    if column.default is not None or column.generated is not None or any(n == column.name for n, _ in draft.sequences):
        raise reader.invalid(f'both default and generation expression specified for column "{column.name}"', at)


def _read_generated(reader: UtilityReader, draft: TableDraft) -> None:
    """What follows GENERATED: an expression that is STORED or VIRTUAL, or IDENTITY with options of its sequence."""
    column = draft.columns[-1]
    identity = read_identity_kind(reader)
    reader.expect("as")
    if reader.accept("identity"):
        if not column.type.is_integer:
            message = "identity column type must be smallint, integer, or bigint"
            raise reader.invalid(message, reader.token(), sqlstate.INVALID_PARAMETER_VALUE)
        options = read_sequence_options(reader, in_parentheses=True)
        draft.sequences.append((column.name, replace(options, type=column.type)))
        draft.columns[-1] = replace(column, not_null=True, identity=identity)
        return
    if identity is not Identity.ALWAYS:
        raise reader.error(expected="IDENTITY")
    draft.generated.append((column.name, reader.inside_parentheses()))
    is_virtual = reader.accept("virtual") or not reader.accept("stored")
    draft.columns[-1] = replace(column, generated="", is_virtual=is_virtual)  # The text needs all columns.


def _note_nullability(reader: UtilityReader, at: Token | None, seen: set[str], what: str, column: Column) -> None:
    """Notes NULL or NOT NULL; raises where the column has the other one already."""
    seen.add(what)
    if seen >= {"null", "not null"}:
        raise reader.invalid(f'conflicting NULL/NOT NULL declarations for column "{column.name}"', at)


def _expect_column_end(reader: UtilityReader) -> bool:
    if reader.key in (END, ",", ")"):
        return False
    hint = None
    if reader.key in ("auto_increment", "autoincrement", "identity"):
        hint = "Supply the key values from the application."
    raise reader.error(hint=hint)


def _read_default(reader: UtilityReader, column: Column) -> str | None:
    return reader.parsed(skip_expression(reader), default_expression, column.type) or (
        "NULL" if column.domain else None
    )


def skip_expression(reader: UtilityReader) -> tuple[int, int]:
    """Consumes an expression up to the next constraint, comma or closing parenthesis; gives its offsets."""
    start, depth, cases, first = reader.start, 0, 0, True
    previous = None
    while (token := reader.token()) is not None:
        if depth == 0 and (token.is_symbol(",", ")")):
            break
        goes_on = first or depth or cases or (previous is not None and previous.is_word("is"))
        if token.is_word(*_AFTER_DEFAULT) and not (goes_on or continues_expression(previous, token, reader.token(1))):
            break
        depth += token.is_symbol("(", "[") - token.is_symbol(")", "]")
        cases += token.is_word("case") - token.is_word("end")
        previous, first = reader.take(), False
    if first:
        raise reader.error(expected="an expression")
    return start, reader.end


def skip_collated_expression(reader: UtilityReader) -> tuple[int, int]:
    """Like `skip_expression`, outside the definition of a column. There, COLLATE continues an expression."""
    start, end = skip_expression(reader)
    while reader.next_is("collate"):
        _, end = skip_expression(reader)
    return start, end


@overridable
def continues_expression(previous: Token | None, token: Token, following: Token | None) -> bool:
    """Whether NOT or NULL belongs to an expression, and not to a constraint after it."""
    if token.is_word("not"):
        return following is not None and not following.is_word("null", "deferrable", "valid")
    if not token.is_word("null") or previous is None:
        return False
    is_operator = previous.kind is TokenKind.SYMBOL and not previous.is_symbol(")", "]")
    return is_operator or previous.is_word("not", "and", "or", "from", "like", "ilike")


def _refuse_timing(reader: UtilityReader) -> None:
    """Raises for DEFERRABLE and its like behind what is always checked at once: CHECK, NOT NULL, DEFAULT."""
    clause = "not deferrable" if reader.next_is("not", "deferrable") else reader.key
    if clause in ("not deferrable", "deferrable", "initially"):
        raise reader.invalid(f"misplaced {clause.upper()} clause", reader.token())


def _read_key_options(reader: UtilityReader) -> tuple[bool, bool]:
    """Consume the storage options of a key's index, then return the result of `read_timing`."""
    if reader.accept("with"):
        read_parameters(reader)
    accept_tablespace(reader, "using", "index")
    return read_timing(reader)


def _read_nulls_not_distinct(reader: UtilityReader) -> bool:
    return not reader.accept("nulls", "distinct") and reader.accept("nulls", "not", "distinct")
