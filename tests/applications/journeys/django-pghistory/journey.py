"""Writes rows, and checks what the triggers refuse and record."""

import pghistory
import pgtrigger
from django.db import ProgrammingError
from pghistory.models import Events
from shop.models import Jar, Shelf


def refusal(action):
    try:
        action()
    except ProgrammingError as error:
        return str(error)
    return ""


with pghistory.context(user=7):
    jar = Jar.objects.create(label="heather")
    assert "Invalid transition" in refusal(lambda: Jar.objects.update(state="sold"))
    Jar.objects.update(state="full")
Jar.objects.update(state="sold")
assert "Cannot delete" in refusal(jar.delete)
with pgtrigger.ignore("shop.Jar:keep_sold"):
    jar.delete()
events = Events.objects.across("shop.JarEvent").order_by("pgh_id")
assert [(event.pgh_label, event.pgh_context, event.pgh_diff) for event in events] == [
    ("insert", {"user": 7}, None),
    ("update", {"user": 7}, {"state": ["empty", "full"]}),
    ("update", None, {"state": ["full", "sold"]}),
    ("delete", None, None),
], list(events.values())

Shelf.objects.bulk_create(Shelf(height=height) for height in range(5))
Shelf.objects.filter(height__lt=2).delete()
assert Shelf.objects.filter(is_active=False).count() == 2
assert Shelf.pgh_event_model.objects.count() == 7
