"""The HTTP port of a node: metrics, health checks and the status page.

It may import every layer below `daemon`. Importing it loads aiohttp, so `daemon` does that only on demand.
"""

from exdbsql.metrics.embedded import serve_http
from exdbsql.metrics.service import HttpService

__all__ = ["HttpService", "serve_http"]
