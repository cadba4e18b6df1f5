"""Writes on one node, and reads on another."""

from datetime import timedelta

from django.db import connection, transaction
from django.utils.timezone import now
from psqlextra.locking import PostgresTableLockMode, postgres_lock_model
from psqlextra.partitioning import PostgresPartitioningManager, partition_by_current_time
from shop.models import Code, Item, Sale


def write():
    PostgresPartitioningManager([partition_by_current_time(Sale, months=1, count=3)]).plan().apply()
    for title in ("old", "new"):
        Item.objects.bulk_upsert(["code"], [{"code": code, "title": {"en": f"{title} {code}"}} for code in "ab"])
    assert Item.objects.upsert_and_get([("title", "en")], {"code": "c", "title": {"en": "new b"}}).id == 2
    with transaction.atomic():
        postgres_lock_model(Sale, PostgresTableLockMode.EXCLUSIVE)
        Sale.objects.bulk_create(Sale(at=now(), code=code) for code in "aac")
    Sale.objects.filter(code="c").update(at=now() - timedelta(days=400))
    Code.refresh()


def read():
    assert sorted(Item.objects.values_list("code", "title__en")) == [("a", "new a"), ("c", "new b")]
    assert Code.objects.get().code == "a"
    with connection.cursor() as cursor:
        table = connection.introspection.get_partitioned_table(cursor, "shop_sale")
        assert (table.key, len(table.partitions)) == (["at"], 4)
        assert connection.introspection.get_constraints(cursor, "shop_item")["item_code"]["unique"]
    with connection.schema_editor() as editor:
        for partition in table.partitions:
            if partition.comment:
                editor.delete_partition(Sale, partition.name)
    assert list(Sale.objects.values_list("code", flat=True)) == ["c"]
