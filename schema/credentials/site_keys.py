"""The identity in the certificate of a confined site. Import this module late, because its library loads slowly."""

import base64
from typing import Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes

from exdbsql.schema.errors import invalid_argument

SITE_URI: Final = "urn:exdbsql:site:"
"""With a node ID after it, the alternative name that marks the certificate of a confined site."""


def key_text(key: PublicKeyTypes) -> str:
    """A public key as an admission records it."""
    encoded = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return base64.b64encode(encoded).decode()


def load_key(text: str) -> ec.EllipticCurvePublicKey:
    """The inverse of `key_text`. Raises DataError unless the text is a P-256 public key."""
    try:
        key = serialization.load_der_public_key(base64.b64decode("".join(text.split()), validate=True))
    except ValueError, UnsupportedAlgorithm:
        key = None
    if not (isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, ec.SECP256R1)):
        raise invalid_argument(
            "the key of a site must be a P-256 public key in base64",
            hint='Use the lines between BEGIN and END that "openssl x509 -noout -pubkey" prints for its certificate.',
        )
    return key


def site_of(certificate: bytes) -> tuple[int, str] | None:
    """The node ID and key of a site's DER certificate, or None for another certificate. A malformed ID is -1."""
    if SITE_URI.encode() not in certificate:  # OpenSSL accepts some certificates that this library cannot parse
        return None
    try:
        parsed = x509.load_der_x509_certificate(certificate)
        names = parsed.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        (uri,) = (one for one in names.get_values_for_type(x509.UniformResourceIdentifier) if one.startswith(SITE_URI))
        return int(uri.removeprefix(SITE_URI)), key_text(parsed.public_key())
    except ValueError, x509.ExtensionNotFound, UnsupportedAlgorithm:
        return -1, ""
