"""``exdbsql confine``: rewrites a deployment with trusted sites in three steps, while its nodes keep running.

The sites have held the cluster secret, the superuser's password and certificates that the hub trusts fully. All three
are replaced. Nodes with the files of two consecutive steps accept each other:

1. All nodes trust a new authority beside the old one. Voters know a new secret. Sites become confined.
2. Voters use the new secret, and certificates of the new authority.
3. All nodes forget the old secret and authority.

The new secrets wait in the subfolder ``next``. The manifest changes last, so an interrupted step can be repeated.
"""

import re
import shutil
import tomllib
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from exdbsql.daemon import deployment
from exdbsql.daemon.certificates import Authority
from exdbsql.daemon.config import read_config
from exdbsql.daemon.deployment import CERTIFICATE_DAYS, MANIFEST, Manifest, read_text
from exdbsql.daemon.generated_files import invalid, replace_file
from exdbsql.daemon.site_roles import GROUP, SAMPLE_GRANTS, SAMPLE_POLICIES
from exdbsql.daemon.site_schedules import SAMPLE_SCHEMA
from exdbsql.schema.credentials.passwords import make_verifier

_NEXT: Final = "next"
_SECRET: Final = deployment.SECRET_LINE + "\n"
_FALLBACK: Final = 'fallback_secret_file = "fallback.secret"\n'
_SECRET_KEYS: Final = ("secret_file", "fallback_secret_file", "confined")
_SECRET_LINES: Final = re.compile(rf"^[ \t]*(?:{'|'.join(_SECRET_KEYS)})[ \t]*=.*\n", re.MULTILINE)

_Files = dict[str, str | None]
"""The new text of each file, or None to delete it."""


def confine(folder: Path, step: int) -> None:
    """Write the files of a step, unless it was the last one written. Raises InterfaceError or OSError."""
    manifest, _ = deployment.open_deployment(folder, is_confining=True)
    if manifest.is_confined:
        raise invalid(f"the sites of {folder} are already confined")
    if step == manifest.confining_step:
        return
    if step != manifest.confining_step + 1:
        raise invalid(f"the next step for {folder} is {manifest.confining_step + 1}")
    new = deployment.new_secrets()
    if step > 1:
        new = {name: read_text(folder / _NEXT / name) for name in new}
    files = (_confine_sites, _switch_voters, _forget_old_secrets)[step - 1](folder, manifest, new)
    manifest.confining_step, manifest.is_confined = step % 3, step == 3
    for name, text in {**files, MANIFEST: manifest.text()}.items():
        if text is None:
            (folder / name).unlink(missing_ok=True)
        else:
            replace_file(folder / name, text)
    if manifest.is_confined:
        shutil.rmtree(folder / _NEXT)


def _confine_sites(folder: Path, manifest: Manifest, new: Mapping[str, str]) -> _Files:
    files: _Files = {f"{_NEXT}/{name}": text for name, text in new.items()}
    is_sample = read_text(folder / "schema.sql") == SAMPLE_SCHEMA
    files["roles.sql"] = (GROUP + (SAMPLE_GRANTS + SAMPLE_POLICIES if is_sample else "")).lstrip()
    files["ca.crt"] = read_text(folder / "ca.crt") + new["ca.crt"]
    for host in manifest.hosts:
        own: _Files = {"ca.crt": files["ca.crt"]}
        if host in manifest.sites:
            own |= deployment.site_identity(manifest, host, Authority(new["ca.crt"], new["ca.key"]), CERTIFICATE_DAYS)
            own |= {"node.toml": _edited(folder / host, deployment.CONFINED_LINE + "\n"), "cluster.secret": None}
        else:
            own |= {"fallback.secret": new["cluster.secret"], "node.toml": _edited(folder / host, _SECRET + _FALLBACK)}
        files |= {f"{host}/{name}": text for name, text in own.items()}
    return files


def _switch_voters(folder: Path, manifest: Manifest, new: Mapping[str, str]) -> _Files:
    former, authority = read_text(folder / "cluster.secret"), Authority(new["ca.crt"], new["ca.key"])
    files: _Files = {
        "former.secret": former,
        f"{_NEXT}/password.sql": f"ALTER ROLE exdb PASSWORD '{make_verifier(new['admin.password'].strip())}';\n",
    }
    for host in (manifest.hosts[voter] for voter in manifest.voters):
        key = read_text(folder / host / "node.key")
        files[f"{host}/node.crt"] = deployment.issue(manifest, host, authority, key, CERTIFICATE_DAYS)
        files |= {f"{host}/fallback.secret": former, f"{host}/cluster.secret": new["cluster.secret"]}
    return files


def _forget_old_secrets(folder: Path, manifest: Manifest, new: Mapping[str, str]) -> _Files:
    files: _Files = {**new, **{f"{host}/ca.crt": new["ca.crt"] for host in manifest.hosts}}
    for host in (manifest.hosts[voter] for voter in manifest.voters):
        files[f"{host}/node.toml"] = _edited(folder / host, _SECRET)
        files |= {f"{host}/fallback.secret": None, f"{host}/admin.password": new["admin.password"]}
    return files


def _edited(folder: Path, lines: str) -> str:
    """A node's configuration with other lines about the secret. The user's settings and comments stay."""
    path = folder / "node.toml"
    values = read_config(path)
    before, *after = _SECRET_LINES.split(read_text(path) + "\n")
    text = (before + lines + "".join(after)).removesuffix("\n")
    cluster = values.get("cluster")
    if after and isinstance(cluster, dict) and "secret" not in cluster:
        kept = {key: value for key, value in cluster.items() if key not in _SECRET_KEYS}
        with suppress(tomllib.TOMLDecodeError):
            if tomllib.loads(text) == values | {"cluster": kept | tomllib.loads(lines)}:
                return text
    raise invalid(f"cannot edit {path}", f"Under [cluster], give the secret only by the line {_SECRET.strip()}.")
