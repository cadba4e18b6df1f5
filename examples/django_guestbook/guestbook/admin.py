"""Registers the entries with Django's admin site."""

from django.contrib import admin

from guestbook.models import Entry

admin.site.register(Entry, list_display=("slug", "text", "created"), search_fields=("text",), date_hierarchy="created")
