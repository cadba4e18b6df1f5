"""The first release has the label, and therefore the tables, of the current one."""

from django.apps import AppConfig


class FirstRelease(AppConfig):
    name = "first_release"
    label = "inspections"
