"""The application on one node, and a user who fills in the forms of its admin.

Each line of the standard input is a call in JSON. Its answer has the result, and the values that Django has written.
"""

import json
import sys

import django
from django.db import connection
from django.db.models.signals import post_save, pre_delete, pre_save
from django.forms import MultiWidget
from django.test import Client


class Browser:
    def __init__(self):
        self.client = Client(SERVER_NAME="localhost")
        self.writes = []
        pre_save.connect(self._read_row)
        post_save.connect(self._note_changes)
        pre_delete.connect(self._note_delete)

    def log_in(self, username, password):
        """Return whether the admin accepts the user."""
        self.client.cookies.clear()
        form = {"username": username, "password": password, "next": "/admin/"}
        return self.client.post("/admin/login/", form).status_code == 302

    def submit(self, page, changes):
        """Open a page, change some fields of its form, and submit it. Return the key of the first saved row."""
        context = self.client.get(f"/admin/{page}/").context_data
        fields = {"post": "yes"}  # confirms a delete
        for field in context["adminform"].form if "adminform" in context else ():
            if isinstance(field.field.widget, MultiWidget):
                parts = field.field.widget.decompress(field.value())
                fields |= {f"{field.name}_{number}": part for number, part in enumerate(parts)}
            else:
                fields[field.name] = field.value()
        filled = {name: value for name, value in (fields | changes).items() if value is not None}
        response = self.client.post(f"/admin/{page}/", filled)
        if response.status_code != 302:
            raise ValueError(f"{page} refuses {changes}: {response.context_data.get('errors')}")
        return self.writes[0][1] if self.writes else None

    def _read_row(self, instance, **_):
        instance.before = stored(instance)

    def _note_changes(self, instance, update_fields, **_):
        if instance._meta.db_table != "django_session":
            after = stored(instance)
            for field in instance._meta.concrete_fields:
                old, new = instance.before.get(field.column), after[field.column]
                if old != new and (update_fields is None or field.name in update_fields):
                    self.writes.append((instance._meta.db_table, instance.pk, field.column, old, new))

    def _note_delete(self, instance, **_):
        if instance._meta.db_table != "django_session":
            self.writes += [(instance._meta.db_table, instance.pk, *old, None) for old in stored(instance).items()]


def stored(instance):
    """The row of an instance, as JSON values."""
    with connection.cursor() as cursor:
        meta = instance._meta
        cursor.execute(f"SELECT to_jsonb(t) FROM {meta.db_table} t WHERE {meta.pk.column} = %s", [instance.pk])
        return next((json.loads(row) for (row,) in cursor), {})


if __name__ == "__main__":
    django.setup()
    browser = Browser()
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        browser.writes = []
        print(json.dumps([getattr(browser, method)(*arguments), browser.writes]), flush=True)
