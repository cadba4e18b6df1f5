"""One model of each kind."""

from django.db import models
from psqlextra.fields import HStoreField
from psqlextra.indexes import CaseInsensitiveUniqueIndex
from psqlextra.models import PostgresMaterializedViewModel, PostgresModel, PostgresPartitionedModel


class Item(PostgresModel):
    code = models.TextField(unique=True)
    title = HStoreField(uniqueness=["en"], required=["en"])

    class Meta:
        indexes = (CaseInsensitiveUniqueIndex(fields=["code"], name="item_code"),)


class Sale(PostgresPartitionedModel):
    at = models.DateTimeField()
    code = models.TextField(db_index=True)

    class PartitioningMeta:
        key = ["at"]  # noqa: RUF012 - psqlextra requires a list.


class Code(PostgresMaterializedViewModel):
    code = models.TextField()

    class ViewMeta:
        query = "SELECT * FROM (VALUES (1, 'a')) AS codes (id, code)"
