"""Opens a dump of MySQL or MariaDB as a plan. If it has several databases, each becomes a schema."""

import codecs
import re
import tempfile
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from io import BufferedReader
from pathlib import Path
from textwrap import shorten
from typing import Final

from sqlglot import exp

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import DataError, ProgrammingError
from exdbsql.schema.files.encodings import file_encoding
from exdbsql.shell.importing.collation import icu_locale, is_code_point_order
from exdbsql.shell.importing.losses import Finding, Verdict
from exdbsql.shell.importing.mysql.collations import Collation, is_binary, language_of, pads, translated
from exdbsql.shell.importing.mysql.constants import CONSTANT, TEXT_TYPES
from exdbsql.shell.importing.mysql.dump import Dump, SourceName, SourceView
from exdbsql.shell.importing.mysql.evaluation import Evaluator
from exdbsql.shell.importing.mysql.keys import linked_columns, primary_key, primary_key_columns, translate_key
from exdbsql.shell.importing.mysql.operands import EXACT_ENUM_TEXT, EXACT_TEXT
from exdbsql.shell.importing.mysql.rewrites import MySQLTranslator
from exdbsql.shell.importing.mysql.script import DumpError, Script
from exdbsql.shell.importing.mysql.tables import TargetTable
from exdbsql.shell.importing.steps import ENCODING_HINT, Definition, Name, Omission, Options, Plan, Table
from exdbsql.shell.importing.translation.expressions import Node, UntranslatableError
from exdbsql.shell.importing.translation.names import Namespace, qualified, quote
from exdbsql.shell.importing.translation.values import noting_losses
from exdbsql.shell.importing.translation.views import View, omitted_view, translate_views

_CHECK_OPTION: Final = re.compile(r"(?i)(\sWITH\s+(?:CASCADED\s+|LOCAL\s+)?CHECK\s+OPTION)$")
_PARTITIONING: Final = re.compile(r"(?i)PARTITION BY ")
_COLLATED: Final = (
    "Text columns have MySQL's collations, so they ignore case and accents where MySQL does. Sorting is slower, and each "
    "node needs libicu. Indexes serve equality, but not ranges or ORDER BY. Regular expressions and searches other than "
    'LIKE need COLLATE "C". See --collation.'
)


@contextmanager
def open_source(path: Path, options: Options) -> Iterator[Plan]:
    """Reads the dump. Raises `DataError` if it is damaged or incomplete."""
    with path.open("rb") as file, tempfile.TemporaryFile() as spool, closing(Evaluator()) as evaluator:
        script = Script(_reader(file))
        dump = Dump(str(path), script, spool, options.encoding, evaluator)
        try:
            dump.read()
        except (DumpError, UnicodeError) as error:
            problem = f"{path}, line {script.line}: {error}"
            hint = ENCODING_HINT if isinstance(error, UnicodeError) else None
            raise DataError(problem, sqlstate=sqlstate.BAD_COPY_FILE_FORMAT, hint=hint) from error
        try:
            plan = _Planner(dump, options).plan()
        except (DumpError, UntranslatableError) as error:
            raise DataError(f"{path}: {error}", sqlstate=sqlstate.BAD_COPY_FILE_FORMAT) from error
        yield noting_losses(plan, options, always=True)  # A script's constants need not fit their columns.


def _reader(file: BufferedReader) -> Callable[[int], bytes]:
    """The statements of a dump declare their encodings, so it is read as bytes. UTF-16 becomes UTF-8."""
    encoding = file_encoding(file.peek())
    return file.read if encoding == "utf-8" else codecs.EncodedFile(file, "utf-8", encoding).read


def _alias_namesakes(tree: Node) -> None:
    """Gives aliases to tables that differ only in their database."""
    tables = [table for table in tree.find_all(exp.Table) if table.db and not table.alias]
    for table in tables:
        if any(other.name == table.name and other.db != table.db for other in tables):
            alias = f"{table.db}.{table.name}"
            table.set("alias", exp.TableAlias(this=exp.to_identifier(alias)))
            for column in tree.find_all(exp.Column):
                if (column.db, column.table) == (table.db, table.name):
                    column.set("table", exp.to_identifier(alias))


class _Planner:
    def __init__(self, dump: Dump, options: Options) -> None:
        self._dump, self._options = dump, options
        used = {each for table in dump.tables.values() for each in table.collations().values()}
        only_utf8 = all(each.startswith(("utf8", "ascii")) for each in used)
        self._collations: set[Collation] = set()
        self._linked = set(linked_columns(dump.tables.values()))
        self._translator = MySQLTranslator(only_utf8=only_utf8, keeps_collations=bool(used))
        self._namespace = partial(Namespace, keep_case=options.keep_case)
        self._names = {name[0]: self._namespace() for name in [*dump.tables, *dump.views, *dump.sequences]}
        schemas = self._namespace()
        self._schemas = {
            name: schemas.add(name, f'database "{name}"') for name in self._names if name and len(self._names) > 1
        }
        self._unused_types = {key.lower() for key in options.types}
        self._omissions = dump.omissions + schemas.omissions
        self._next_values: dict[tuple[Name, str], int] = {}
        self._positions: dict[str, tuple[int, bool]] = {}
        self._targets = {name: self._target(name) for name in dump.tables}

    def plan(self) -> Plan:
        for key in self._unused_types:
            raise ProgrammingError(f'--type: the dump has no column "{key}"', sqlstate=sqlstate.UNDEFINED_COLUMN)
        before = list(self._before())
        tables = [
            self._table(name, each) for name, each in self._targets.items() if each.columns or name in self._dump.rows
        ]
        views = list(self._views())
        steps = [*self._after(), *views, *self._differences()]
        omissions = self._omissions + [step for step in steps if isinstance(step, Omission)]
        after = [step for step in steps if isinstance(step, Definition)]
        locales = {
            (table.name, table.columns[key].name): language_of(collation)
            for table in self._targets.values()
            for key, collation in table.source.collations().items()
        }
        # Columns with different collations could not be compared, so all get the most common one.
        common = Counter(locale for locale in locales.values() if locale != "C").most_common(1)
        is_collated = bool(self._collations) and not self._options.append
        return Plan(
            locale=common[0][0] if common else "C",
            binary={column for column, locale in locales.items() if locale == "C"},
            caseless=dict(self._caseless()),
            collation="und-x-icu" if is_collated else "",
            remarks=[_COLLATED] * is_collated,
            before=before,
            tables=tables,
            after=after,
            next_values=self._next_values,
            positions=self._positions,
            omissions=list(dict.fromkeys(omissions)),
        )

    def _caseless(self) -> Iterator[tuple[Name, list[str]]]:
        for name in self._dump.views:
            if view := self._translator.relations.get(self._label(name)):
                exact = EXACT_TEXT, EXACT_ENUM_TEXT
                yield view.name, [column.name for column in view.columns.values() if column.type.lower() not in exact]

    def _name(self, kind: str, name: SourceName) -> Name:
        return Name(self._schemas.get(name[0]), self._names[name[0]].add(name[1], f'{kind} "{name[1]}"'))

    def _label(self, name: SourceName) -> str:
        """Returns a name that is unique in the dump."""
        return ".".join(name) if name[0] in self._schemas or name[0] not in self._names else name[1]

    def _target(self, name: SourceName) -> TargetTable:
        table = TargetTable(self._dump.tables[name], self._name("table", name), self._translator)
        names = table.choose_columns(partial(self._chosen_type, name[1]), keep_case=self._options.keep_case)
        self._omissions += names.omissions
        for key, collation in table.source.collations().items():
            if (kind := table.columns[key].type.lower()).startswith(TEXT_TYPES) and "collate" not in kind:
                self._collate(table, key, collation, is_linked=(name, key) in self._linked)
        self._translator.relations[self._label(name)] = table.relation
        return table

    def _collate(self, table: TargetTable, key: str, name: str, *, is_linked: bool) -> None:
        """Gives a text column its collation. If it cannot have that, its unique keys get it."""
        column, chosen = table.source.columns[key].name, self._options.collation or "source"
        if is_binary(name):
            if pads(name):
                table.unique_keys[key] = "rtrim({})"
            if pads(name) and key in table.source.padded:
                table.differences.append((column, "trailing spaces now count in comparisons", Finding.LOST_COLLATION))
            return
        collation = translated(name, None if chosen == "source" else icu_locale(chosen))
        if collation is None or is_code_point_order(chosen):
            reason = f"{name} is left out, so case, accents and trailing spaces now count, also in unique keys"
        else:
            self._collations.add(collation)
            if not is_linked:
                table.collations[key] = collation
                return
            table.unique_keys[key] = f"{{}} COLLATE {collation.sql}"
            reason = f"a foreign key cannot have {name}, so case and accents now count, except in unique keys"
        table.differences.append((column, reason, Finding.LOST_COLLATION))
        self._translator.keeps_collations = False

    def _chosen_type(self, table: str, column: str) -> str | None:
        types = {key.lower(): value for key, value in self._options.types.items()}
        long, short = f"{table}.{column}".lower(), column.lower()
        self._unused_types -= {long, short}
        return types.get(long) or types.get(short)

    def _before(self) -> Iterator[Definition]:
        yield from (collation.definition for collation in sorted(self._collations))
        for schema in self._schemas.values():
            yield Definition(f'schema "{schema}"', f"CREATE SCHEMA IF NOT EXISTS {quote(schema)}", required=True)
        for name, sequence in self._dump.sequences.items():
            target = self._translator.sequences[name] = self._name("sequence", name)
            sql = f"CREATE SEQUENCE {qualified(target)}{sequence.options}"
            if sequence.position:
                self._positions[qualified(target)] = sequence.position
            yield Definition(f'sequence "{name[1]}"', sql)

    def _table(self, name: SourceName, table: TargetTable) -> Table:
        rows = self._dump.rows.get(name)
        table.differences += sorted(rows.differences, key=lambda each: each[:2]) if rows else ()
        if rows and not table.columns:
            columns = list(map(self._namespace().add, rows.names))
            return Table(table.name, "", columns, partial(rows.read, range(rows.width)), rows.locate, rows.count)
        create = table.create(primary_key(table))
        self._translator.primary_keys[table.name] = primary_key_columns(table)
        for key in table.identities:
            largest = rows.largest.get(key, rows.count) if rows else 0
            self._next_values[table.name, table.columns[key].name] = max(table.source.next_value, largest + 1)
        if rows is None:
            columns = [column.name for key, column in table.columns.items() if key not in table.generated]
            return Table(table.name, create, columns, lambda _: iter(()), lambda _: self._dump.file_name, 0)
        for key, column in table.source.columns.items():
            is_computed = column.default and not CONSTANT.fullmatch(column.default)
            is_numbered = column.auto_increment and key in rows.largest
            if is_computed or ((is_numbered or column.default) and not self._options.append):
                rows.include([column.name])
            if key in rows.omitted and column.generated and self._options.append:
                table.differences.append(
                    (
                        column.name,
                        "the dump lacks the generated values; the target must compute them",
                        Finding.RECOMPUTED_VALUES,
                    )
                )
        keys = {
            at: key for at, key in enumerate(map(str.lower, rows.names)) if key not in table.generated & rows.omitted
        }
        columns = [table.columns[key].name for key in keys.values()]
        return Table(table.name, create, columns, partial(rows.read, list(keys)), rows.locate, rows.count)

    def _after(self) -> Iterator[Definition | Omission]:
        """Foreign keys come last, because they need the unique indexes of other tables."""
        foreign_keys: list[Definition | Omission] = []
        for (database, _), table in self._targets.items():
            yield from table.after
            yield from table.update_trigger(self._names[database])
            constraints = self._namespace()
            for key in table.source.keys:
                steps = translate_key(key, table, self._targets, self._names[database], constraints)
                if key.kind == "FOREIGN":
                    foreign_keys += steps
                else:
                    yield from steps
        yield from foreign_keys

    def _views(self) -> Iterator[Definition | Omission]:
        views = []
        for name, view in self._dump.views.items():
            try:
                views.append(self._view(name, view))
            except UntranslatableError as error:
                yield omitted_view(self._label(name), error)
        yield from translate_views(views, self._translator, keep_case=self._options.keep_case)

    def _view(self, name: SourceName, view: SourceView) -> View:
        query, *check_option = _CHECK_OPTION.split(view.query)
        tree = self._translator.parse(query)
        _alias_namesakes(tree)
        local = {cte.alias for cte in tree.find_all(exp.CTE)}
        for table in list(tree.find_all(exp.Table)):
            if table.db or table.name not in local:
                table.set("alias", exp.TableAlias(this=exp.to_identifier(table.alias_or_name)))
                table.set("this", exp.to_identifier(self._label((table.db or name[0], table.name)), quoted=True))
        return View(
            self._label(name), self._name("view", name), tree, view.columns, "".join(check_option), view.invoker
        )

    def _differences(self) -> Iterator[Omission]:
        columns = defaultdict[tuple[str, Verdict], list[str]](list)
        for name, table in self._targets.items():
            for column, difference, verdict in table.differences:
                columns[difference, verdict].append(f'"{self._label(name)}.{column}"')
            for clause in table.source.unknown:
                verdict = Finding.NO_EFFECT if _PARTITIONING.match(clause) else Finding.LOST_RULE
                yield Omission(f'table "{self._label(name)}"', f"{shorten(clause, 60)} is left out", verdict)
        for name, rows in self._dump.rows.items():
            source = self._dump.tables[name]
            stamps = [key for key, each in source.columns.items() if each.type == "timestamp" and key in source.misfits]
            if self._dump.lacks_zone and stamps:
                reason = "the dump names none, so its timestamps are read as UTC; SET time_zone decides"
                yield Omission("time zone", reason, Finding.GUESSED_ZONE)
            if not rows.names:
                reason = "the dump names no columns, so values go by position; dump with --complete-insert"
                yield Omission(f'table "{self._label(name)}"', reason, Finding.GUESSED_COLUMNS)
        for (difference, verdict), labels in columns.items():
            yield Omission(f"column{'s' * (len(labels) > 1)} {', '.join(labels)}", difference, verdict)
        for names in self._names.values():
            yield from names.omissions
