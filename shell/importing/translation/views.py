"""Translates views, each after the views that it reads."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from sqlglot import exp

from exdbsql.shell.importing.losses import Finding
from exdbsql.shell.importing.steps import Definition, Name, Omission
from exdbsql.shell.importing.translation.expressions import Column, Node, Relation, Translator, UntranslatableError
from exdbsql.shell.importing.translation.names import Namespace, qualified, quote_all


class View(NamedTuple):
    """A view of the source."""

    source_name: str
    name: Name
    query: Node
    columns: Sequence[str] = ()  # as the source names them; by default, the query does
    suffix: str = ""  # such as " WITH CHECK OPTION"
    is_invoker: bool = False  # whether it has the privileges of the role that reads it


def translate_views(
    views: Iterable[View], translator: Translator, *, keep_case: bool
) -> Iterator[Definition | Omission]:
    """Yields the views in dependency order, and adds them to the translator's relations."""
    pending = {view.source_name: view for view in views}

    def visit(view: View) -> Iterator[Definition | Omission]:
        try:
            read = {table.name.lower() for table in view.query.find_all(exp.Table)}
            for name in list(pending):
                if name.lower() in read and name in pending:
                    yield from visit(pending.pop(name))
            yield from _translate(view, translator, Namespace(keep_case=keep_case))
        except UntranslatableError as error:
            yield omitted_view(view.source_name, error)

    while pending:
        yield from visit(pending.pop(next(iter(pending))))


def omitted_view(source_name: str, error: Exception) -> Omission:
    """Reports a view that has no translation."""
    return Omission(f'view "{source_name}"', f"not created: {error}", Finding.LOST_DEFINITION)


def _translate(view: View, translator: Translator, names: Namespace) -> Iterator[Definition | Omission]:
    subject = f'view "{view.source_name}"'
    differences = translator.collect_differences()
    query = translator.query(view.query)
    labels = view.columns or [column.name for column in query.columns]
    targets = [names.add(label, f'column "{label}" of {subject}') for label in labels]
    columns = map(Column, targets, [column.type for column in query.columns])
    translator.relations[view.source_name] = Relation(view.name, dict(zip(labels, columns, strict=False)))
    head = f"CREATE VIEW {qualified(view.name)} ({quote_all(targets)}){' WITH (security_invoker)' * view.is_invoker}"
    yield Definition(subject, f"{head} AS {query.sql}{view.suffix}")
    if differences:
        yield Omission(subject, "its answers can differ: " + "; ".join(sorted(differences)), Finding.LOST_DEFINITION)
    yield from names.omissions
