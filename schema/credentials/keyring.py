"""Encrypts password verifiers, because a confined site receives all roles.

A sealed verifier is the text ``SEALED$secret ID$ciphertext$key ID$ciphertext``. The first ciphertext is AES-256-GCM
under a key that scrypt derives from the cluster secret. The second is HPKE (RFC 9180) for the key of the one site that
lists the login. Without such a site, the last two fields are empty.

The library loads slowly, so it is imported only when a cluster has sealed verifiers.
"""

import hashlib
import os
from collections.abc import Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.hpke import Suite

_PREFIX: Final = "SEALED$"
_CONTEXT: Final = b"exdbsql password verifier"
_NONCE_BYTES: Final = 12


class Sealed(NamedTuple):
    """The fields of a sealed verifier, in hexadecimal digits."""

    secret_id: str
    for_hub: str
    key_id: str
    for_site: str


def parse_sealed(text: str) -> Sealed | None:
    """Return None for a plain verifier."""
    return Sealed(*text.removeprefix(_PREFIX).split("$")) if text.startswith(_PREFIX) else None


def key_id(site_key: str) -> str:
    """The short name of a site's public key, or "" for no key."""
    return site_key and hashlib.sha256(site_key.encode()).hexdigest()[:32]


class Keyring:
    """The keys of one node.

    Args:
        secrets: the cluster secrets. The first one seals, and each of them opens.
        site: the node's ID if it is a confined site.
        key_file: that site's private key. It is read for each login, because it can be replaced at any time.
    """

    def __init__(self, secrets: Iterable[str] = (), site: int | None = None, key_file: str = "") -> None:
        self.site = site
        self._secrets, self._key_file = tuple(secrets), key_file

    @property
    def secret_id(self) -> str | None:
        """The ID of the secret that seals, or None if the node has none."""
        return next(iter(self._ciphers)) if self._secrets else None

    @cached_property
    def _ciphers(self) -> "dict[str, AESGCM]":
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

        keys = (Scrypt(_CONTEXT, 40, 2**14, 8, 1).derive(one.encode(errors="surrogatepass")) for one in self._secrets)
        return {key[32:].hex(): AESGCM(key[:32]) for key in keys}

    def seal(self, verifier: str, site_key: str) -> str:
        """Encrypt for the holders of the secret, and for `site_key` unless it is empty. Raises OperationalError."""
        from exdbsql.schema.credentials.site_keys import load_key

        if (secret_id := self.secret_id) is None:
            raise OperationalError(
                "a cluster with confined sites needs a cluster secret to store passwords",
                sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
                hint="Set secret_file on every node that is not a confined site.",
            )
        data, nonce = verifier.encode(), os.urandom(_NONCE_BYTES)
        for_hub = nonce + self._ciphers[secret_id].encrypt(nonce, data, _CONTEXT)
        for_site = _suite().encrypt(data, load_key(site_key), _CONTEXT) if site_key else b""
        return _PREFIX + "$".join(Sealed(secret_id, for_hub.hex(), key_id(site_key), for_site.hex()))

    def open(self, text: str | None) -> str | None:
        """The plain form of a stored verifier, or None if this node has no key for it."""
        if text is None or (sealed := parse_sealed(text)) is None:
            return text
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
        from cryptography.hazmat.primitives.serialization import load_pem_private_key

        with suppress(InvalidTag, OSError, TypeError, ValueError):
            if (cipher := self._ciphers.get(sealed.secret_id)) is not None:
                data = bytes.fromhex(sealed.for_hub)
                return cipher.decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], _CONTEXT).decode()
            if self._key_file and sealed.for_site:
                key = load_pem_private_key(Path(self._key_file).read_bytes(), password=None)
                if isinstance(key, EllipticCurvePrivateKey):
                    return _suite().decrypt(bytes.fromhex(sealed.for_site), key, _CONTEXT).decode()
        return None


def _suite() -> "Suite":
    from cryptography.hazmat.primitives import hpke

    return hpke.Suite(hpke.KEM.P256, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)
