"""Digests, HMAC, random bytes and password hashes."""

from typing import Final

from exdbsql.schema.base.manifests import Manifest

MANIFEST: Final = Manifest(__name__, "pgcrypto", "1.3", "digests, HMAC, random bytes and password hashes")
