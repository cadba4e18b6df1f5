"""Models with history and triggers."""

import pghistory
import pgtrigger
from django.db import models


@pghistory.track(pghistory.InsertEvent(), pghistory.UpdateEvent(), pghistory.DeleteEvent())
class Jar(models.Model):
    label = models.TextField()
    state = models.TextField(default="empty")

    class Meta:
        triggers = (
            pgtrigger.FSM(name="states", field="state", transitions=[("empty", "full"), ("full", "sold")]),
            pgtrigger.Protect(name="keep_sold", operation=pgtrigger.Delete, condition=pgtrigger.Q(old__state="sold")),
        )


@pghistory.track(level=pghistory.Statement)
class Shelf(models.Model):
    height = models.IntegerField()
    is_active = models.BooleanField(default=True)

    class Meta:
        triggers = (pgtrigger.SoftDelete(name="soft_delete", field="is_active"),)
