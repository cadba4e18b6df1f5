"""Verification and reloading of node certificates."""

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

import exdbsql
from exdbsql.cluster.parameters import split_address
from exdbsql.cluster.transport.sockets import MAX_HANDSHAKES
from exdbsql.daemon.certificates import Authority, new_key
from waiting import DEADLINE_S, eventually

from ..host_clusters import cluster


def written(folder, **files):
    folder.mkdir(exist_ok=True)
    for name, text in files.items():
        (folder / name).write_text(text)
    return {name: str(folder / name) for name in files}


def issued(folder, authority, host="127.0.0.1"):
    key = new_key()
    certificate = authority.issue([host], key, 1)
    return written(folder, cert_file_pem=certificate, pkey_file_pem=key, ca_file=authority.certificate)


def self_signed(folder):
    own = Authority.create()
    return written(folder, cert_file_pem=own.certificate, pkey_file_pem=own.key)


def is_admitted(made, tls):
    try:
        return bool(exdbsql.discover(made.nodes_list[0].addr, 30_000, tls))
    except exdbsql.ClusterError:
        return False


@pytest.mark.parametrize("has_authority", [True, False])
@pytest.mark.parametrize("mode", [2, 6])
def test_verify_modes_2_and_6_verify_both_sides(tmp_path, mode, has_authority):
    ours = issued(tmp_path / "a", Authority.create()) if has_authority else self_signed(tmp_path / "a")
    ours["verify_mode"] = mode
    theirs = self_signed(tmp_path / "b")
    with cluster(tmp_path, (1,), nwparams={"ssl_params": ours}) as made:
        assert [is_admitted(made, tls) for tls in (ours, theirs, {})] == [True, False, False]
        assert not is_admitted(made, ours | {"ca_file": theirs["cert_file_pem"]})


def test_a_wrong_host_name_is_refused_until_the_certificate_is_replaced(tmp_path, caplog):
    authority = Authority.create()
    with cluster(tmp_path, (1, 1), start=False) as made:
        for node_id, host in enumerate(["127.0.0.1", "elsewhere"]):
            tls = issued(tmp_path / host, authority, host) | {"check_hostname": True}
            made.start(node_id, nwparams={"ssl_params": tls}, clusterRecvBuf=4096 * node_id)
        eventually(lambda: "not valid for '127.0.0.1'" in caplog.text)
        assert not made.nodes[0].node.status().has_quorum
        issued(tmp_path / "elsewhere", authority)
        made.ready()


def test_a_damaged_file_is_ignored_and_a_new_authority_replaces_the_old(tmp_path, caplog):
    old, new = Authority.create(), Authority.create()
    own = issued(tmp_path / "node", old)
    clients = [issued(tmp_path / name, ca) | {"verify_mode": 0} for name, ca in (("old", old), ("new", new))]
    with cluster(tmp_path, (1,), nwparams={"ssl_params": own}) as made:
        Path(own["cert_file_pem"]).write_text("-----BEGIN")
        assert [is_admitted(made, tls) for tls in clients] == [True, False]
        assert caplog.text.count("keeping the previous TLS certificates") == 1
        issued(tmp_path / "node", new)
        assert [is_admitted(made, tls) for tls in clients] == [False, True]
        assert "refused 127.0.0.1: the TLS handshake failed" in caplog.text


def test_unfinished_handshakes_are_limited_and_do_not_keep_a_peer_out(tmp_path, caplog):
    tls = issued(tmp_path / "node", Authority.create())
    nwparams = {"ssl_params": tls, "connectTimeout": 600_000}
    with ExitStack() as stack:
        with cluster(tmp_path, (1,), nwparams=nwparams, clusterRecvBuf=4096) as made:
            address = split_address(made.nodes_list[0].addr)
            idle = [
                stack.enter_context(socket.create_connection(address, DEADLINE_S)) for _ in range(MAX_HANDSHAKES + 1)
            ]
            assert idle[0].recv(1) == b""
            assert is_admitted(made, tls)
        assert idle[-1].recv(1) == b""
    assert not caplog.records
