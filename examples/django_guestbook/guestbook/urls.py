"""The guestbook's URLs."""

from django.contrib import admin
from django.urls import path, re_path

from guestbook import views

urlpatterns = [
    path("", views.list_entries),
    re_path(r"^entries/(?P<slug>[-a-z0-9]{1,50})$", views.one_entry),
    path("admin/", admin.site.urls),
]
