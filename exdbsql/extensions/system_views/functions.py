"""Derives each function from the declaration of its view."""

from itertools import starmap
from typing import Any, Final

from exdbsql.engine.query.binder.catalog_source import BoundSource
from exdbsql.engine.query.catalog.readers import CatalogReader
from exdbsql.engine.query.catalog.row_functions import Tuples, session_rows
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.query.functions.registry import Module
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.extensions.system_views import VIEWS
from exdbsql.schema.catalogs.declarations import relations_in
from exdbsql.schema.model.names.search_path import Names
from exdbsql.schema.types.sql_types import BOOLEAN, INTEGER, TEXT, SqlType


def _function(name: str, *args: SqlType) -> Function:
    view = relations_in("pg_catalog")[VIEWS[name]]

    def rows(transaction: Any, *values: object) -> Tuples:
        settings = transaction and transaction.given_values.settings
        if view.session:
            return list(session_rows(view, settings, *values))
        names = settings.activity.names if settings and settings.activity else Names(Dictionary())
        return [row[:-1] for row in CatalogReader(BoundSource(names), view)(transaction)]

    template, columns = f"{name}(txn{', {0}' * len(args)})", tuple(one[:2] for one in view.attributes)
    return Function(
        name,
        args,
        TEXT,
        template,
        names=((name, rows),),
        nullable=True,
        rows=columns,
        volatility="volatile",
        strict=INTEGER not in args,
    )


_WITH_ARGUMENT: Final = {"pg_stat_statements": BOOLEAN, "pg_stat_get_activity": INTEGER}
MODULE: Final = Module(functions=[*map(_function, VIEWS), *starmap(_function, _WITH_ARGUMENT.items())])
