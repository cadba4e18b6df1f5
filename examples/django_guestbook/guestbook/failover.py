"""Repeats a view on a new connection when its node fails."""

import logging
import time
from functools import wraps

from django.db import OperationalError, connection
from django.http import JsonResponse

RETRY_FOR_S = 30
RETRY_INTERVAL_S = 0.1

logger = logging.getLogger(__name__)


def with_failover(view):
    """The view must be idempotent: a commit can succeed although the connection is lost before the reply."""

    @wraps(view)
    def retrying(*args, **kwargs):
        deadline = time.monotonic() + RETRY_FOR_S
        while time.monotonic() < deadline:
            try:
                return view(*args, **kwargs)
            except OperationalError as error:
                logger.warning("reconnecting: %s", error)
                connection.close()
                time.sleep(RETRY_INTERVAL_S)
        return JsonResponse({"error": "the database is unavailable"}, status=503)

    return retrying
