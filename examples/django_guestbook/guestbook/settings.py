"""Development settings. GUESTBOOK_NODES lists SQL addresses or a load balancer; the default matches `exdbsql init`."""

import os

_nodes = os.environ.get("GUESTBOOK_NODES", "127.0.0.1:5500,127.0.0.1:5501,127.0.0.1:5502").split(",")

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": "exdb",
        "USER": "exdb",
        # libpq tries the addresses in order.
        "HOST": ",".join(node.rpartition(":")[0] for node in _nodes),
        "PORT": ",".join(node.rpartition(":")[2] for node in _nodes),
        "OPTIONS": {
            "connect_timeout": 2,
            "target_session_attrs": "read-write",  # skips a node without a quorum
        },
    }
}

DEBUG = True
SECRET_KEY = "for development only"
ROOT_URLCONF = "guestbook.urls"
STATIC_URL = "static/"
TIME_ZONE = "Europe/Berlin"
INSTALLED_APPS = [
    "django.contrib.admin",
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "django.contrib.messages",
    "django.contrib.sessions",
    "django.contrib.staticfiles",
    "guestbook",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
]
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "APP_DIRS": True,
        "OPTIONS": {
            "context_processors": [
                "django.template.context_processors.request",
                "django.contrib.auth.context_processors.auth",
                "django.contrib.messages.context_processors.messages",
            ]
        },
    }
]
