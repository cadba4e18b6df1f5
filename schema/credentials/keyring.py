"""Encrypts password verifiers, because a confined site receives all roles.

A sealed verifier is the text ``SEALED$secret ID$ciphertext$key ID$ciphertext``. Both use AES-256-GCM. The first key
comes from the cluster secret, through scrypt. The second comes from ECIES (ephemeral ECDH on P-256, and HKDF-SHA-256)
with the key of the site that lists the login. Without such a site, the last two fields are empty.

The library loads slowly, so it is imported on first use.
"""

import hashlib
import os
from collections.abc import Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Final, NamedTuple

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import OperationalError

_PREFIX: Final = "SEALED$"
_CONTEXT: Final = b"exdbsql password verifier"
_NONCE_BYTES: Final = 12
_POINT_BYTES: Final = 65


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
        return next(iter(self._keys)) if self._secrets else None

    @cached_property
    def _keys(self) -> dict[str, bytes]:
        from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

        keys = (Scrypt(_CONTEXT, 40, 2**14, 8, 1).derive(one.encode(errors="surrogatepass")) for one in self._secrets)
        return {key[32:].hex(): key[:32] for key in keys}

    def seal(self, verifier: str, site_key: str) -> str:
        """Encrypt for the holders of the secret, and for `site_key` unless it is empty. Raises OperationalError."""
        if (secret_id := self.secret_id) is None:
            raise OperationalError(
                "a cluster with confined sites needs a cluster secret to store passwords",
                sqlstate=sqlstate.OBJECT_NOT_IN_PREREQUISITE_STATE,
                hint="Set secret_file on every node that is not a confined site.",
            )
        for_hub = encrypt(self._keys[secret_id], verifier.encode(), _CONTEXT)
        for_site = _encrypt_for_site(site_key, verifier) if site_key else b""
        return _PREFIX + "$".join(Sealed(secret_id, for_hub.hex(), key_id(site_key), for_site.hex()))

    def open(self, text: str | None) -> str | None:
        """The plain form of a stored verifier, or None if this node has no key for it."""
        if text is None or (sealed := parse_sealed(text)) is None:
            return text
        from cryptography.exceptions import InvalidTag

        with suppress(InvalidTag, OSError, TypeError, ValueError):
            if (key := self._keys.get(sealed.secret_id)) is not None:
                return decrypt(key, bytes.fromhex(sealed.for_hub), _CONTEXT).decode()
            if self._key_file and sealed.for_site:
                return _decrypt_on_site(Path(self._key_file).read_bytes(), bytes.fromhex(sealed.for_site))
        return None


def encrypt(key: bytes, data: bytes, context: bytes = b"") -> bytes:
    """Encrypt with AES-GCM and a random nonce."""
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    nonce = os.urandom(_NONCE_BYTES)
    return nonce + AESGCM(key).encrypt(nonce, data, context)


def decrypt(key: bytes, data: bytes, context: bytes = b"") -> bytes:
    """Reverse `encrypt`. Another key or context raises InvalidTag."""
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    return AESGCM(key).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], context)


def _encrypt_for_site(site_key: str, text: str) -> bytes:
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    from exdbsql.schema.credentials.site_keys import load_key

    ephemeral = ec.generate_private_key(ec.SECP256R1())
    point = ephemeral.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    return point + encrypt(_derive(ephemeral.exchange(ec.ECDH(), load_key(site_key)), point), text.encode(), _CONTEXT)


def _decrypt_on_site(pem: bytes, data: bytes) -> str | None:
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    key, point = load_pem_private_key(pem, password=None), data[:_POINT_BYTES]
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        return None
    shared = key.exchange(ec.ECDH(), ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), point))
    return decrypt(_derive(shared, point), data[_POINT_BYTES:], _CONTEXT).decode()


def _derive(shared: bytes, point: bytes) -> bytes:
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    return HKDF(SHA256(), 32, salt=None, info=_CONTEXT + point).derive(shared)
