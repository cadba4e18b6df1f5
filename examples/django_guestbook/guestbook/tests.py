"""Run with `manage.py test guestbook`."""

from django.contrib.auth.models import User
from django.test import TestCase, TransactionTestCase

from guestbook.models import Entry


class EntryTests(TransactionTestCase):
    def test_a_repeated_request_stores_one_entry(self):
        self.assertEqual([self.client.put("/entries/a", "Hello").status_code for _ in range(2)], [201, 200])
        self.assertEqual(self.client.get("/").json(), {"a": "Hello"})
        self.assertEqual(self.client.get("/entries/a").json(), {"a": "Hello"})
        self.assertEqual(self.client.get("/entries/b").status_code, 404)

    def test_a_long_text_is_rejected(self):
        self.assertContains(self.client.put("/entries/a", "x" * 501), "at most 500", status_code=400)
        self.assertFalse(Entry.objects.exists())


class AdminTests(TestCase):
    def test_add_search_and_delete(self):
        self.client.force_login(User.objects.create_superuser("admin"))
        entries = "/admin/guestbook/entry/"
        self.assertRedirects(self.client.post(entries + "add/", {"slug": "a", "text": "Good morning"}), entries)
        self.assertContains(self.client.get(entries, {"q": "MORN"}), "Good morning")
        self.assertNotContains(self.client.get(entries, {"q": "evening"}), "Good morning")
        self.assertContains(self.client.get(entries + "a/history/"), "Added.")
        self.assertRedirects(self.client.post(entries + "a/delete/", {"post": "yes"}), entries)
        self.assertFalse(Entry.objects.exists())
