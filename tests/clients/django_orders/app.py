"""The service of examples/orders in Django. It takes the folder's options from the same `DATABASE_URL`."""

import os
from urllib.parse import parse_qsl, urlsplit

from django.conf import settings
from django.core.wsgi import get_wsgi_application

OPTIONS = dict(parse_qsl(urlsplit(os.environ["DATABASE_URL"]).query))
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={
        "default": {"ENGINE": "exdbsql.integrations.django", "NAME": "data", "CONN_MAX_AGE": None, "OPTIONS": OPTIONS}
    },
    INSTALLED_APPS=["orders"],
    LOGGING_CONFIG=None,
    ROOT_URLCONF="orders.views",
)
app = get_wsgi_application()
