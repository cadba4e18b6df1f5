"""Finds the certificates on which a TLS port depends. Import this module late, because its library loads slowly."""

import base64
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

_BLOCK: Final = re.compile(rb"-----BEGIN (?:X509 )?CERTIFICATE-----([^-]*)-----END ")


@lru_cache(maxsize=8)
def expiries(chain_pem: bytes, trusted_der: tuple[bytes, ...]) -> tuple[tuple[str, str, float], ...]:
    """The kind, the subject and the Unix time of the end of each certificate.

    These are the certificates of the chain, and its issuers among the trusted ones. A bundle's other authorities do not
    matter to this port. Of the renewals of one issuer, the latest counts.
    """
    chain = [*_parsed(_BLOCK.findall(chain_pem), is_base64=True)]
    trusted = [*_parsed(trusted_der)]
    for certificate in chain:  # The loop also visits the issuers that it appends.
        issuers = [one for one in trusted if _has_issued(one, certificate)]
        if issuers and (issuer := max(issuers, key=lambda one: one.not_valid_after_utc)) not in chain:
            chain.append(issuer)
    ends: dict[tuple[str, str], float] = {}
    for one in chain:
        kind = "leaf" if one is chain[0] else "authority" if one.issuer == one.subject else "intermediate"
        key, end = (kind, one.subject.rfc4514_string()), one.not_valid_after_utc.timestamp()
        ends[key] = max(end, ends.get(key, end))
    return tuple((*key, end) for key, end in ends.items())


def _parsed(blocks: Iterable[bytes], *, is_base64: bool = False) -> Iterator[x509.Certificate]:
    for block in blocks:
        with suppress(ValueError, x509.InvalidVersion):  # OpenSSL accepts some that this library cannot parse.
            certificate = x509.load_der_x509_certificate(base64.b64decode(block) if is_base64 else block)
            _ = certificate.subject, certificate.issuer  # The names are parsed on their first use.
            yield certificate


def _has_issued(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm:
        return False
    return True
