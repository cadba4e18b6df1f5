"""Digests, HMAC, random bytes and password hashes."""

from typing import Final

from exdbsql.schema.extensions.manifests import Manifest

MANIFEST: Final = Manifest(
    __name__,
    "pgcrypto",
    "1.3",
    "digests, HMAC, random bytes and password hashes",
    functions=("crypt", "digest", "gen_random_bytes", "gen_random_uuid", "gen_salt", "hmac"),
    overloaded=("gen_random_uuid",),
    refused=(
        "armor", "dearmor", "decrypt", "decrypt_iv", "encrypt", "encrypt_iv", "pgp_armor_headers", "pgp_key_id",
        "pgp_pub_decrypt", "pgp_pub_decrypt_bytea", "pgp_pub_encrypt", "pgp_pub_encrypt_bytea", "pgp_sym_decrypt",
        "pgp_sym_decrypt_bytea", "pgp_sym_encrypt", "pgp_sym_encrypt_bytea",
    ),
)  # fmt: skip
