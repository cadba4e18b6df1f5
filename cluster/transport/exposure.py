"""Warnings about parameters that leave the cluster port unprotected."""

from exdbsql.cluster.parameters import ClusterParams
from exdbsql.cluster.transport.sockets import is_local
from exdbsql.cluster.transport.tls import verifies_peers


def exposure_warnings(params: ClusterParams) -> list[str]:
    """The warnings that a node logs when it starts to listen."""
    if params.nwtype != "TCP":
        return []
    tls, advertised = params.tcp.ssl_params, params.nodes[params.nodeId].addr
    is_verified = tls is not None and verifies_peers(tls)
    warnings = []
    if tls is not None and not is_verified:
        warnings.append("TLS does not verify every peer: set ca_file in ssl_params, and leave verify_mode unset")
    exposed = next((addr for addr in (params.listen, advertised) if addr and not is_local(addr)), None)
    if params.secret is not None and not params.secret_required:
        warnings.append("peers without the cluster secret are admitted, because secret_required is false")
    elif exposed and params.secret is None and not is_verified:
        warnings.append(f"any process that reaches {exposed} can join the cluster and read all rows: set a secret")
    elif exposed and tls is None:
        warnings.append(f"cluster traffic at {exposed} is not encrypted: set ssl_params")
    return warnings
