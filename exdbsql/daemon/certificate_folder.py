"""The folder of ``serve --certs``, which ``exdbsql certs DIR --create`` writes. All nodes may share its certificate."""

from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any, Final

from exdbsql.daemon.generated_files import create_files, invalid, replace_file
from exdbsql.daemon.host_names import HOST_NAME, checked_host
from exdbsql.schema.files import encodings, strict_paths

_PAIRS: Final = (("node.crt", "node.key"), ("tls.crt", "tls.key"))
"""The second pair has the names in a TLS secret of Kubernetes."""


def use_certificates(values: dict[str, Any], folder: Path) -> None:
    """Fill the keys of a configuration that are still unset from the folder. Raises InterfaceError."""
    folder = folder.absolute()
    pair = next((pair for pair in _PAIRS if strict_paths.exists(folder / pair[0])), _PAIRS[0])
    authority, certificate, key = files = [folder / name for name in ("ca.crt", *pair)]
    if missing := [path.name for path in files if not strict_paths.is_file(path)]:
        raise invalid(
            f"the certificate folder {folder} lacks {', '.join(missing)}",
            "It needs ca.crt, and node.crt and node.key or tls.crt and tls.key. exdbsql certs DIR --create writes them.",
        )
    sql, cluster = values.setdefault("sql", {}), values.setdefault("cluster", {})
    values["sql"] = sql = {"ssl_cert_file": str(certificate), "ssl_key_file": str(key)} | sql
    tls = {"cert_file_pem": str(certificate), "pkey_file_pem": str(key), "ca_file": str(authority)}
    network = cluster.setdefault("nwparams", {})
    network["ssl_params"] = tls | {"check_hostname": True} | network.get("ssl_params", {})
    for section, name, file in (cluster, "secret", "cluster.secret"), (sql, "admin_password", "admin.password"):
        if name not in section and strict_paths.exists(folder / file):
            section.setdefault(f"{name}_file", str(folder / file))


def require_name(ssl_params: dict[str, Any], host: str) -> None:
    """Raise InterfaceError if peers would reject the certificate for `host`. Only their logs would name that cause."""
    if ssl_params.get("check_hostname") is not True or "cert_file_pem" not in ssl_params:
        return
    from exdbsql.daemon.certificates import names_of

    path = Path(ssl_params["cert_file_pem"])
    try:
        names = [name.lower() for name in names_of(encodings.read_text(path, errors="replace"))]
    except OSError, ValueError:  # Loading the certificate reports a faulty file.
        return
    if host not in names and f"*.{host.partition('.')[2]}" not in names:
        raise invalid(
            f"certificate {path} is not valid for this node's address {host}, but only for {', '.join(names)}",
            f"Correct the address, or run exdbsql certs DIR --add {host} and copy node.crt.",
        )


def create(folder: Path, names: Sequence[str], days: int) -> list[Path]:
    """Write a new authority, a certificate for `names`, a cluster secret and a password. Raises InterfaceError."""
    from exdbsql.daemon.certificates import Authority, new_key
    from exdbsql.daemon.deployment import new_secrets

    files = new_secrets() | {"node.key": new_key()}
    authority = Authority(files["ca.crt"], files["ca.key"])
    return create_files(folder, files | {"node.crt": authority.issue(_checked(names), files["node.key"], days)})


def renew(folder: Path, more_names: Sequence[str], days: int) -> dict[Path, datetime | None]:
    """Issue the certificate again, with further names. Return the files written, with the certificate's expiry.

    A missing key is generated. Raises InterfaceError or OSError.
    """
    from exdbsql.daemon.certificates import Authority, expiry_of, names_of, new_key
    from exdbsql.daemon.deployment import read_text

    certificate, key = folder / "node.crt", folder / "node.key"
    files = {} if strict_paths.exists(key) else {key: new_key()}
    try:
        names = [*dict.fromkeys([*names_of(read_text(certificate)), *_checked(more_names)])]
        authority = Authority(read_text(folder / "ca.crt"), read_text(folder / "ca.key"))
        files[certificate] = authority.issue(names, files.get(key) or read_text(key), days)
    except ValueError as error:
        raise invalid(f"cannot renew {certificate}: {error}", "Check ca.crt, ca.key, node.crt and node.key.") from None
    for path, text in files.items():
        replace_file(path, text)
    return {path: expiry_of(text) if path == certificate else None for path, text in files.items()}


def _checked(names: Sequence[str]) -> list[str]:
    """Each value can be a comma-separated list, and a name can begin with a wildcard."""
    parts = [part.strip().lower() for name in names for part in name.split(",")]
    return [one if one.startswith("*.") and HOST_NAME.fullmatch(one[2:]) else checked_host(one) for one in parts]
