"""``exdbsql init --hosts``, ``init --sites`` and ``exdbsql certs``: the files of a cluster on several machines.

A deployment folder has one subfolder for each host. Its top level holds the authority's key and everything else that
is needed to add a host later. docs/reference/starting.md describes its use.

A configuration lists only the voters and the node itself. The hub therefore starts without its sites, and each site
joins at its first start, whether it was written with the hub or later.
"""

import json
import secrets
from collections.abc import Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Final

from pydantic import BaseModel, ValidationError

from exdbsql.cluster.core.messages import MAX_MEMBERS
from exdbsql.cluster.parameters import MIN_SECRET_LENGTH
from exdbsql.common.address import Address
from exdbsql.daemon.certificates import Authority, expiry_of, new_key
from exdbsql.daemon.generated_files import create_files, invalid, replace_file
from exdbsql.daemon.host_names import HOST_NAME, checked_host
from exdbsql.daemon.initialize import InitPlan
from exdbsql.daemon.new_node import with_settings_of
from exdbsql.daemon.ports import LOOPBACK
from exdbsql.daemon.site_roles import ADMIT_SCRIPT, GROUP, SAMPLE_GRANTS, SAMPLE_POLICIES, admit_script
from exdbsql.daemon.site_schedules import SAMPLE_SCHEMA, hub_schedules, read_schedules, sample_schedules
from exdbsql.schema.files import encodings, strict_paths

CERTIFICATE_DAYS: Final = 365

MANIFEST: Final = "deployment.json"
_SCHEDULES: Final = "site-schedules.toml"
_PUBLIC: Final = ("schema.sql", "ca.crt")
_SHARED: Final = (*_PUBLIC, "cluster.secret", "admin.password")

_SCHEMA: Final = "-- The start-up schema. It must be the same on all nodes. It can stay empty: DDL is replicated.\n"

_CONFIG: Final = """\
# Node {node_id}, on {host}. Start it with:  exdbsql serve -c node.toml
# Paths are relative to this file. An unknown key is an error.

[database]
name = {name}
schema = "schema.sql"
is_disk = true
state_dir = "state"
memory = "{memory}%"  # this node's share of the machine's or container's memory, or a size such as "2GB"

[sql]
listen = "{sql_listen}"
{auth}
ssl_cert_file = "node.crt"
ssl_key_file = "node.key"
require_ssl = true
{http}
[cluster]
nodeId = {node_id}  # this node's index in the list
listen = "{cluster_listen}"  # the bind address; peers dial the address in the list
{secret}
{founding}{hub_only}nodes = [
{members}
]

[cluster.nwparams.ssl_params]
cert_file_pem = "node.crt"
pkey_file_pem = "node.key"
ca_file = "ca.crt"
check_hostname = true
"""

_AUTH: Final = """\
auth = "password"
admin_password_file = "admin.password"  # the initial password of the superuser exdb"""
_LOCAL_AUTH: Final = """\
auth = "auto"
# admin_password_file = "admin.password"  # enable this line to make the superuser exdb log in with that password"""

SECRET_LINE: Final = 'secret_file = "cluster.secret"'
CONFINED_LINE: Final = "confined = true  # this site has no cluster secret; the hub knows its key"
_FOUNDING: Final = 'founding = "{}"  # which of the listed nodes must answer that they are empty, for a first start\n'
_HUB_ONLY: Final = "hub_only = true  # this site dials the voters, and needs no link to other sites\n"

_HTTP: Final = """
[http]  # the status page, /metrics, /health and /ready, with the logins and the certificate of [sql]
listen = "{listen}"
allowed_hosts = {names}  # the host names that clients may use in URLs
"""


class Manifest(BaseModel):
    """The position of a host in `hosts` is its node id.

    Attributes:
        sites: the hosts of rank 0.
        is_local: all nodes run on loopback. A host is then only the name of a folder, and node i adds i to each port.
        is_confined: the sites are confined.
        confining_step: the last step of an unfinished ``exdbsql confine``, or 0.
    """

    name: str
    sql_port: int
    cluster_port: int
    http_port: int | None = None
    hosts: list[str] = []
    alt_names: dict[str, list[str]] = {}
    sites: list[str] = []
    is_local: bool = False
    is_confined: bool = False
    confining_step: int = 0
    founding: str | None = None

    def confines(self, host: str) -> bool:
        return self.is_confined and host in self.sites

    @property
    def voters(self) -> list[int]:
        return [node_id for node_id, host in enumerate(self.hosts) if host not in self.sites]

    def address(self, host: str, port: int) -> Address:
        return Address(LOOPBACK, port + self.hosts.index(host)) if self.is_local else Address(host, port)

    def listen(self, host: str, port: int) -> Address:
        # A machine often resolves its own name to a loopback address, so a name is not used for binding.
        address = self.address(host, port)
        is_name = address.host != "localhost" and HOST_NAME.fullmatch(address.host)
        return Address("0.0.0.0", port) if is_name else address

    def names(self, host: str) -> list[str]:
        own = [LOOPBACK, "localhost"] if self.is_local else [host]
        return [*own, *self.alt_names.get(host, ())]

    @property
    def nodes_per_machine(self) -> int:
        return len(self.hosts) if self.is_local else 1

    def add(self, text: str, is_site: bool = False) -> str:
        host = checked_host(text)
        if host in self.hosts:
            raise invalid(f"host {host} is already in the cluster")
        if len(self.hosts) >= MAX_MEMBERS:
            raise invalid(f"a cluster has at most {MAX_MEMBERS} nodes")
        self.hosts.append(host)
        if is_site:
            self.sites.append(host)
        InitPlan(self.nodes_per_machine, self.sql_port, self.cluster_port, self.name, http_port=self.http_port).check()
        return host

    def common_names(self) -> list[str]:
        """The additional names that all voters have, such as a load balancer's.

        The list is empty with one voter, whose own names cannot be told from shared ones.
        """
        first, *others = (self.alt_names.get(self.hosts[voter], []) for voter in self.voters)
        return [name for name in first if others and all(name in names for names in others)]

    def set_alt_names(self, host: str, names: Sequence[str]) -> None:
        if names:
            self.alt_names[host] = [checked_host(name) for name in names]

    def text(self) -> str:
        return self.model_dump_json(indent=2) + "\n"


def write_deployment(
    folder: Path,
    hosts: Sequence[str],
    name: str,
    sql_port: int,
    cluster_port: int,
    http_port: int | None = None,
    *,
    sites: Sequence[str] = (),
    schedules: Path | None = None,
    is_local: bool = False,
    is_confined: bool = False,
    founding: str | None = None,
) -> list[Path]:
    """Write a new deployment and return the folders of the hosts and then of the sites.

    Args:
        schedules: a file with the schedules of each site. Without it, sites get sample tables and schedules.
        is_local: run all nodes on loopback. `hosts` and `sites` then only name the folders.
        is_confined: give the sites none of the hub's secrets. The hub's start-up schema admits them.

    Raises:
        InterfaceError: an argument is invalid, or a file exists or cannot be written.
    """
    manifest = Manifest(
        name=name,
        sql_port=sql_port,
        cluster_port=cluster_port,
        http_port=http_port,
        is_local=is_local,
        is_confined=is_confined,
        founding=founding,
    )
    for host in hosts:
        manifest.add(host)
    for host in sites:
        manifest.add(host, is_site=True)
    shared = {"schema.sql": _SCHEMA, **new_secrets()}
    authority = Authority(shared["ca.crt"], shared["ca.key"])
    if sites and schedules is None:
        shared["schema.sql"] = SAMPLE_SCHEMA + (SAMPLE_POLICIES if is_confined else "")
    if sites:
        hub = manifest.voters
        shared[_SCHEDULES] = sample_schedules(hub) if schedules is None else read_schedules(schedules, hub)
    files = {MANIFEST: manifest.text(), **shared}
    for host in manifest.hosts:
        files |= _host_files(manifest, host, authority, shared, CERTIFICATE_DAYS)
    if is_confined:
        scripts = [files.pop(f"{site}/{ADMIT_SCRIPT}") for site in manifest.sites]
        roles = "\n".join([GROUP + (SAMPLE_GRANTS if schedules is None else ""), *scripts])
        for voter in manifest.voters:
            files[f"{manifest.hosts[voter]}/schema.sql"] += roles
    create_files(folder, files)
    return [folder / host for host in manifest.hosts]


def new_secrets() -> dict[str, str]:
    """The files of a new authority, cluster secret and superuser's password."""
    authority = Authority.create()
    return {
        "ca.crt": authority.certificate,
        "ca.key": authority.key,
        "cluster.secret": secrets.token_hex(32) + "\n",
        "admin.password": secrets.token_hex(16) + "\n",
    }


def site_identity(manifest: Manifest, host: str, authority: Authority, days: int) -> dict[str, str]:
    """The files that only one confined site has, with a new key and password."""
    key = new_key()
    return {
        "node.key": key,
        "node.crt": issue(manifest.model_copy(update={"is_confined": True}), host, authority, key, days),
        "admin.password": secrets.token_hex(16) + "\n",
        ADMIT_SCRIPT: admit_script(manifest.hosts.index(host), key),
    }


def is_deployment(folder: Path) -> bool:
    """Whether ``exdbsql init --hosts`` wrote the folder."""
    return strict_paths.exists(folder / MANIFEST)


def sql_addresses(folder: Path) -> dict[Path, Address]:
    """The folder and the SQL address of each node, in the order of their ids."""
    manifest, _ = open_deployment(folder)
    return {folder / host: manifest.address(host, manifest.sql_port) for host in manifest.hosts}


def add_host(
    folder: Path,
    host: str,
    alt_names: Sequence[str],
    days: int = CERTIFICATE_DAYS,
    *,
    is_site: bool = False,
    is_confined: bool = True,
    schedules: Path | None = None,
) -> Path:
    """Write and return the folder of a new node, which gets the next id.

    A voter gets the last voter's settings. A site gets only the file `schedules`, or else the deployment's schedules.
    The first site decides whether all are confined. Raises InterfaceError or OSError. The manifest changes last, so a
    failed call can be repeated.
    """
    manifest, authority = open_deployment(folder)
    common_names = [] if is_site else manifest.common_names()
    starts_confining = is_site and is_confined and not (manifest.sites or manifest.is_confined)
    manifest.is_confined |= starts_confining
    if is_site and is_confined and not manifest.is_confined:
        raise invalid(f"the sites of {folder} are trusted", "Convert them with exdbsql confine, or add --trusted.")
    if is_site and manifest.is_confined and not is_confined:
        raise invalid(f"the sites of {folder} are confined", "Omit --trusted, and grant the site's role what it needs.")
    host = manifest.add(host, is_site)
    manifest.set_alt_names(host, [*dict.fromkeys([*common_names, *alt_names])])
    shared = {name: read_text(folder / name) for name in _SHARED}
    if is_site:
        if schedules is None and not strict_paths.exists(folder / _SCHEDULES):
            raise invalid(f"{folder / _SCHEDULES} does not exist", "Give the site's schedules with --schedules.")
        shared[_SCHEDULES] = read_schedules(schedules or folder / _SCHEDULES, manifest.voters)
    elif strict_paths.exists(folder / _SCHEDULES):
        shared[_SCHEDULES] = read_schedules(folder / _SCHEDULES, manifest.voters)
    voters = [folder / manifest.hosts[voter] / "node.toml" for voter in manifest.voters]
    model = None if is_site else next(filter(strict_paths.exists, reversed(voters[:-1])), None)
    files = _host_files(manifest, host, authority, shared, days, model)
    if starts_confining:
        files[f"{host}/{ADMIT_SCRIPT}"] = GROUP.lstrip() + files[f"{host}/{ADMIT_SCRIPT}"]
    config = f"{host}/node.toml"
    if (
        strict_paths.is_file(folder / config)
        and read_text(folder / config).partition("\n")[0] == files[config].partition("\n")[0]
    ):
        for name, text in files.items():  # an interrupted call wrote them for the same host and id
            replace_file(folder / name, text)
    else:
        create_files(folder, files, model.stat().st_mode & 0o666 if model else 0o666)  # a setting can be a secret
    replace_file(folder / MANIFEST, manifest.text())
    return folder / host


def renew(folder: Path, host: str | None, alt_names: Sequence[str], days: int) -> dict[Path, datetime | None]:
    """Renew the certificate of one host or of all. Return the files written, with the expiry of each certificate.

    A host keeps its key, so only one file changes on a running node. A missing key is generated, for a confined site
    with the script that admits it. Raises InterfaceError or OSError.
    """
    manifest, authority = open_deployment(folder)
    hosts = manifest.hosts if host is None else [checked_host(host)]
    files = {}
    for name in hosts:
        if name not in manifest.hosts:
            raise invalid(f"host {name} is not one of {', '.join(manifest.hosts)}", "Use --add for a new node.")
        if host is not None or not manifest.confines(name):  # A confined site must not pass for the hub's proxy.
            manifest.set_alt_names(name, alt_names)
        key_path = folder / name / "node.key"
        if strict_paths.exists(key_path):
            key = read_text(key_path)
        else:
            key = files[key_path] = new_key()
            if manifest.confines(name):
                files[folder / name / ADMIT_SCRIPT] = admit_script(manifest.hosts.index(name), key, has_role=True)
        files[folder / name / "node.crt"] = issue(manifest, name, authority, key, days)
    for path, text in {**files, folder / MANIFEST: manifest.text()}.items():
        replace_file(path, text)
    return {path: expiry_of(text) if path.suffix == ".crt" else None for path, text in files.items()}


def _host_files(
    manifest: Manifest, host: str, authority: Authority, shared: Mapping[str, str], days: int, model: Path | None = None
) -> dict[str, str]:
    config = _config_text(manifest, host)
    if model is not None:
        config = with_settings_of(model, config, is_local=manifest.is_local)
    if manifest.sites:
        schedules = shared.get(_SCHEDULES, "") if host in manifest.sites else hub_schedules(manifest.voters)
        config += schedules and f"\n{schedules}"
    files = {"node.toml": config}
    if manifest.confines(host):
        files |= site_identity(manifest, host, authority, days) | {name: shared[name] for name in _PUBLIC}
    else:
        key = new_key()
        files |= {"node.key": key, "node.crt": issue(manifest, host, authority, key, days)}
        files |= {name: shared[name] for name in _SHARED}
    return {f"{host}/{name}": text for name, text in files.items()}


def _config_text(manifest: Manifest, host: str) -> str:
    http = ""
    if manifest.http_port is not None:
        names = [name for name in manifest.names(host) if HOST_NAME.fullmatch(name)]
        http = _HTTP.format(listen=manifest.listen(host, manifest.http_port), names=json.dumps(names))
    node_id = manifest.hosts.index(host)
    listed = manifest.hosts[: max([node_id, *manifest.voters]) + 1]
    return _CONFIG.format(
        http=http,
        node_id=node_id,
        host=host,
        name=json.dumps(manifest.name, ensure_ascii=False),
        memory=100 // manifest.nodes_per_machine,
        auth=_LOCAL_AUTH if manifest.is_local else _AUTH,
        sql_listen=manifest.listen(host, manifest.sql_port),
        cluster_listen=manifest.listen(host, manifest.cluster_port),
        secret=CONFINED_LINE if manifest.confines(host) else SECRET_LINE,
        founding=_FOUNDING.format(manifest.founding) if manifest.founding and host not in manifest.sites else "",
        hub_only=_HUB_ONLY if host in manifest.sites else "",
        members="\n".join(_member_line(manifest, member, host) for member in listed),
    )


def _member_line(manifest: Manifest, member: str, own_host: str) -> str:
    address = manifest.address(member, manifest.cluster_port)
    if member not in manifest.sites:
        return f'    {{ addr = "{address}" }},'
    return f'    {{ addr = "{address if member == own_host else ""}", qrank = 0 }},  # {member}'


def issue(manifest: Manifest, host: str, authority: Authority, key: str, days: int) -> str:
    """The certificate of a host. Raises InterfaceError."""
    site = manifest.hosts.index(host) if manifest.confines(host) else None
    try:
        return authority.issue(manifest.names(host), key, days, site=site)
    except ValueError as error:
        hint = f"Check ca.crt, ca.key and {host}/node.key."
        raise invalid(f"cannot issue a certificate for {host}: {error}", hint) from None


def open_deployment(folder: Path, *, is_confining: bool = False) -> tuple[Manifest, Authority]:
    """Read the manifest and the authority. Raises InterfaceError."""
    try:
        manifest = Manifest.model_validate_json(read_text(folder / MANIFEST))
    except ValidationError as error:
        raise invalid(f"{folder / MANIFEST} is damaged: {error.errors()[0]['msg']}") from None
    if manifest.confining_step and not is_confining:
        hint = f"Continue with exdbsql confine --step {manifest.confining_step + 1}."
        raise invalid(f"the sites of {folder} are being confined", hint)
    manifest.hosts = [checked_host(host) for host in manifest.hosts]
    return manifest, Authority(read_text(folder / "ca.crt"), read_text(folder / "ca.key"))


def read_text(path: Path) -> str:
    """Read a file of a deployment. Raises InterfaceError."""
    try:
        text = encodings.read_text(path)
    except FileNotFoundError:
        hint = "Give the folder that `exdbsql init --hosts` or `--sites` wrote."
        raise invalid(f"{path} does not exist", hint) from None
    except UnicodeError:  # Its message would show a byte of a secret.
        raise invalid(f"{path} is not UTF-8 text") from None
    if len(text.strip()) < {".secret": MIN_SECRET_LENGTH, ".password": 1}.get(path.suffix, 0):
        raise invalid(f"{path} is {'too short' if text.strip() else 'empty'}", "Copy it from the folder of a voter.")
    return text
