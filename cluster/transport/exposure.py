"""Refuses parameters that leave a cluster unprotected on a network, and warns if its operator has chosen that."""

from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.transport.sockets import is_local
from exdbsql.cluster.transport.tls import verifies_peers
from exdbsql.schema.errors import InvalidParameterError


def require_protection(params: ClusterParams) -> None:
    """Raise InvalidParameterError if a node would use a network without the secret or the TLS that it requires."""
    if (exposed := _network_address(params)) is None:
        return
    missing = []
    if params.secret_required and params.secret is None and not params.confined:  # Its certificate identifies it.
        missing.append(("a cluster secret", "secret_required", "secret_file, or secret in Python"))
    if params.tls_required and not _is_verified(params):
        missing.append(("TLS that verifies peers", "tls_required", "nwparams.ssl_params with ca_file"))
    if missing:
        protections, switches, settings = zip(*missing, strict=True)
        raise InvalidParameterError(
            f"{exposed} is an address beyond loopback, so the node requires {' and '.join(protections)}",
            hint=f"To keep an existing cluster as it is, and restart one node at a time, set "
            f"{' and '.join(f'{one} = false' for one in switches)} under [cluster] or in ClusterParams. "
            f"To protect a cluster, set {', and '.join(settings)}; exdbsql init --hosts writes such files. "
            "Switching TLS on needs a stop of all nodes, which empties a cluster in memory.",
        )


def exposure_warnings(params: ClusterParams) -> list[str]:
    """The warnings that a node logs when it starts to listen."""
    tls, exposed, is_verified = params.tcp.ssl_params, _network_address(params), _is_verified(params)
    warnings = []
    if tls is not None and not is_verified:
        warnings.append("TLS does not verify every peer: set ca_file in ssl_params, and leave verify_mode unset")
    if params.secret is not None and not params.secret_required:
        warnings.append("peers without the cluster secret are admitted, because secret_required is false")
    elif exposed and params.secret is None and not is_verified:
        warnings.append(f"any process that reaches {exposed} can join the cluster and read all rows: set a secret")
    elif exposed and tls is None:
        warnings.append(f"cluster traffic at {exposed} is not encrypted: set ssl_params")
    return warnings


def _network_address(params: ClusterParams) -> str | None:
    """An address beyond loopback at which the node listens or which it dials. Its own addresses come first."""
    if params.nwtype != "TCP":
        return None
    addresses = [params.listen, params.nodes[params.nodeId].addr, *(node.addr for node in params.nodes)]
    return next((addr for addr in addresses if addr and not is_local(addr)), None)


def _is_verified(params: ClusterParams) -> bool:
    return params.tcp.ssl_params is not None and verifies_peers(params.tcp.ssl_params)
