"""The server comes from libpq's variables."""

import os

DATABASES = {"default": {"ENGINE": "psqlextra.backend", "NAME": os.environ["PGDATABASE"]}}
INSTALLED_APPS = ["django.contrib.postgres", "psqlextra", "shop"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
