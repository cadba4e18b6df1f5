"""``exdbsql add-node``: the next ``nodeN.toml`` of a cluster on one machine, or the settings of a new host.

The new file is a copy of the last node's settings, so it includes the operator's edits. Scheduled exchanges are left
out, because they describe one node's role. No other file changes: the members store the new address when the node joins.
"""

import json
import os
import re
import stat
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from exdbsql.cluster.core.messages import MAX_MEMBERS
from exdbsql.common.address import Address, parse_address
from exdbsql.daemon.config import NodeConfig, check_config, read_config
from exdbsql.daemon.generated_files import create_files, invalid
from exdbsql.daemon.ports import ports_free
from exdbsql.schema.files import strict_paths

_HEADER: Final = """\
# Node {node_id}, with the settings of {model}. Start it with:  exdbsql serve -c node{node_id}.toml
# Paths are relative to this file. An unknown key is an error.
"""
_HOST_KEYS: Final = {  # a host's addresses, and the files in its folder
    "database": ("schema",),
    "sql": ("listen", "admin_password_file", "ssl_cert_file", "ssl_key_file"),
    "http": ("listen", "allowed_hosts"),
    "cluster": ("nodeId", "nodes", "listen", "secret_file", "fallback_secret_file"),
    "cluster.nwparams.ssl_params": ("cert_file_pem", "pkey_file_pem", "ca_file"),
}


def add_local_node(folder: Path) -> Path:
    """Write and return the configuration of a new node, which gets the next ID and free ports.

    Raises:
        InterfaceError: the folder holds no cluster on TCP, or a file is invalid or cannot be written. Nothing changes.
    """
    paths = [path for path in sorted(strict_paths.glob(folder, "node*.toml")) if re.fullmatch(r"node\d+", path.stem)]
    configs = [check_config(read_config(path), path) for path in paths]
    sections = [(config.cluster, config) for config in configs if config.cluster is not None]
    if not sections:
        raise invalid(
            f"{folder} holds no configuration of a cluster node", "Give the folder that `exdbsql init` wrote."
        )
    cluster, model = max(sections, key=lambda pair: pair[0].nodeId)
    members = list(cluster.nodes)
    for other, _ in sections:
        members += other.nodes[len(members) :]
    node_id, own = len(members), members[cluster.nodeId].addr
    if node_id >= MAX_MEMBERS:
        raise invalid(f"a cluster has at most {MAX_MEMBERS} nodes")
    if own.startswith("/"):
        raise invalid(f"{model.path} uses a Unix socket, and add-node needs TCP addresses")
    step = _free_step(_ports(model), {port for config in configs for port in _ports(config)})

    values = _settings(model.path)
    nodes = [*(member.model_dump() for member in members), {"addr": _shifted(own, step), "qrank": 1}]
    values["cluster"] |= {"nodeId": node_id, "nodes": nodes}
    for section, address in _listeners(model):
        values.setdefault(section, {})["listen"] = _shifted(address, step)
    if model.database.state_dir is not None:
        parent = os.path.dirname(model.database.state_dir.rstrip("/"))  # pathlib would drop the "./" of "./s3:/"
        state = values["database"]["state_dir"] = os.path.join(parent, f"state{node_id}")
        if any(strict_paths.glob(model.resolve(state), "*")):
            raise invalid(f"{model.resolve(state)} is not empty", "A new node starts without data. Move it away.")

    name = f"node{node_id}.toml"
    text = _HEADER.format(node_id=node_id, model=model.path.name) + "".join(_toml_lines(values))
    check_config(tomllib.loads(text), folder / name)
    mode = stat.S_IMODE(model.path.stat().st_mode)  # the settings may include a secret
    return create_files(folder, {name: text}, mode)[0]


def with_settings_of(model: Path, generated: str, *, is_local: bool) -> str:
    """A host's generated configuration with the settings of the file `model`. Raises InterfaceError."""
    values, own = _settings(model), tomllib.loads(generated)
    check_config(values, model)
    host_keys = _HOST_KEYS | ({"database": ("schema", "state_dir", "memory")} if is_local else {})
    for section, keys in host_keys.items():
        copied, fresh = values, own
        for part in section.split("."):
            copied, fresh = copied.get(part, {}), fresh.get(part, {})
        for key in keys:
            if key in fresh:
                copied[key] = fresh[key]
            else:
                copied.pop(key, None)
    if "http" not in own:  # the deployment has no port for it
        values.pop("http", None)
    return generated if values == own else generated.partition("\n[")[0] + "".join(_toml_lines(values))


def _settings(path: Path) -> dict[str, Any]:
    return {key: value for key, value in read_config(path).items() if key not in ("scatter", "gather", "evict")}


def _listeners(config: NodeConfig) -> list[tuple[str, str]]:
    """The name and the address of each section with a `listen` value."""
    sections = {"sql": config.sql, "http": config.http, "cluster": config.cluster}
    return [(name, listen) for name, section in sections.items() if (listen := getattr(section, "listen", None))]


def _ports(config: NodeConfig) -> set[int]:
    addresses = [address for _, address in _listeners(config)]
    if config.cluster is not None:
        addresses.append(config.cluster.nodes[config.cluster.nodeId].addr)
    return {parse_address(text, lowest_port=0).port for text in addresses if not text.startswith("/")} - {0}


def _free_step(ports: set[int], configured: set[int]) -> int:
    """All ports move by the same step, because the shell finds a node's SQL port from its cluster port."""
    for step in range(1, 65536 - max(ports)):
        shifted = {port + step for port in ports}
        if not shifted & configured and ports_free(shifted):
            return step
    raise invalid(f"there are no free ports above {', '.join(map(str, sorted(ports)))}")


def _shifted(text: str, step: int) -> str:
    address = parse_address(text, lowest_port=0)
    return str(Address(address.host, address.port and address.port + step))


def _toml_lines(table: dict[str, Any], prefix: str = "") -> Iterator[str]:
    """Format a valid configuration. Its keys need no quotes, and it has no dates."""
    for key, value in sorted(table.items(), key=lambda item: isinstance(item[1], dict)):
        if isinstance(value, dict):
            yield f"\n[{prefix}{key}]\n"
            yield from _toml_lines(value, f"{prefix}{key}.")
        elif isinstance(value, list) and value and isinstance(value[0], dict):
            yield from (f"{key} = [\n", *(f"    {_toml_value(item)},\n" for item in value), "]\n")
        else:
            yield f"{key} = {_toml_value(value)}\n"


def _toml_value(value: object) -> str:
    if isinstance(value, dict):
        return f"{{ {', '.join(f'{key} = {_toml_value(item)}' for key, item in value.items())} }}"
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")  # only TOML must escape DEL
