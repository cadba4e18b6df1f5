"""Settings for Django's runtests.py."""

import os

from psycopg.conninfo import conninfo_to_dict

_server = conninfo_to_dict(os.environ["CONFORMANCE_DSN"])

DATABASES = {
    alias: {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": _server["host"],
        "PORT": _server.get("port", ""),
        "USER": _server["user"],
        "NAME": _server["dbname"],
        "TEST": {"NAME": f"test_django_{alias}"},
    }
    for alias in ("default", "other")
}
SECRET_KEY = "conformance"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
TEST_RUNNER = "conformance_runner.Runner"
