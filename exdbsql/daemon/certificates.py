"""A private certificate authority that issues node certificates. Keys are ECDSA P-256, and all data is PEM text."""

import ipaddress
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from exdbsql.schema.credentials.site_keys import SITE_URI, key_text

AUTHORITY_DAYS: Final = 3650
CLOCK_SKEW: Final = timedelta(hours=1)
_COMMON_NAME_LIMIT: Final = 64


def new_key() -> str:
    """A new unencrypted private key."""
    key = ec.generate_private_key(ec.SECP256R1())
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    ).decode()


def public_key_of(key: str) -> str:
    """The public part of a private key, as ALTER CLUSTER ADMIT SITE takes it."""
    return key_text(_load_key(key).public_key())


def expiry_of(certificate: str) -> datetime:
    """The end of a certificate's validity."""
    return x509.load_pem_x509_certificate(certificate.encode()).not_valid_after_utc


def names_of(certificate: str) -> list[str]:
    """The host names and IP addresses of a certificate. Raises ValueError."""
    extensions = x509.load_pem_x509_certificate(certificate.encode()).extensions
    names = (name for one in extensions if isinstance(one.value, x509.SubjectAlternativeName) for name in one.value)
    if found := [str(name.value) for name in names if isinstance(name, x509.DNSName | x509.IPAddress)]:
        return found
    raise ValueError("the certificate names no host")


@dataclass(frozen=True, slots=True, repr=False)
class Authority:
    """The certificate and the private key of an authority."""

    certificate: str
    key: str

    @classmethod
    def create(cls) -> Authority:
        """A new self-signed authority."""
        pem = new_key()
        key, name = _load_key(pem), _name(f"exdbsql CA {secrets.token_hex(4)}")
        expiry = datetime.now(UTC) + timedelta(days=AUTHORITY_DAYS)
        return cls(_sign(_builder(name, key, expiry, is_authority=True), name, key), pem)

    def issue(self, hosts: Sequence[str], key: str, days: int, *, site: int | None = None) -> str:
        """A server and client certificate for host names or IP addresses. It expires no later than the authority.

        With `site`, it identifies the confined site with that node ID.

        Raises:
            ValueError: a key or the authority's certificate cannot be used.
        """
        own, own_key = x509.load_pem_x509_certificate(self.certificate.encode()), _load_key(self.key)
        now = datetime.now(UTC)
        if own.public_key() != own_key.public_key():
            raise ValueError("the authority's key does not match its certificate")
        if own.not_valid_after_utc <= now:
            raise ValueError("the authority's certificate has expired")
        expiry = min(now + timedelta(days=days), own.not_valid_after_utc)
        purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        names = [*map(_alternative_name, hosts)]
        if site is not None:
            names.append(x509.UniformResourceIdentifier(f"{SITE_URI}{site}"))
        builder = (
            _builder(_name(hosts[0]), _load_key(key), expiry, is_authority=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
        )
        return _sign(builder, own.subject, own_key)


def _builder(
    subject: x509.Name, key: ec.EllipticCurvePrivateKey, expiry: datetime, *, is_authority: bool
) -> x509.CertificateBuilder:
    usage = x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=is_authority,
        crl_sign=is_authority,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.now(UTC) - CLOCK_SKEW)
        .not_valid_after(expiry)
        .add_extension(x509.BasicConstraints(is_authority, 0 if is_authority else None), critical=True)
        .add_extension(usage, critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    )


def _sign(builder: x509.CertificateBuilder, issuer: x509.Name, key: ec.EllipticCurvePrivateKey) -> str:
    identifier = x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key())
    certificate = builder.issuer_name(issuer).add_extension(identifier, critical=False).sign(key, hashes.SHA256())
    return certificate.public_bytes(serialization.Encoding.PEM).decode()


def _load_key(pem: str) -> ec.EllipticCurvePrivateKey:
    try:
        key = serialization.load_pem_private_key(pem.encode(), password=None)
    except TypeError, ValueError:
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError("a key file does not contain an unencrypted elliptic-curve key")  # noqa: TRY004
    return key


def _name(common_name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, common_name[:_COMMON_NAME_LIMIT])])


def _alternative_name(host: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(host))
    except ValueError:
        return x509.DNSName(host)
