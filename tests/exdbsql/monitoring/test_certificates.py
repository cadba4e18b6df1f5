"""The ends of the certificates that a port uses."""

import ssl
from datetime import UTC, datetime, timedelta
from time import time

import pytest

from exdbsql.auth.tls import ServerCertificate
from exdbsql.cluster.parameters import SslParameters
from exdbsql.cluster.transport.tls import TlsContexts
from exdbsql.daemon import certificates as issuing
from exdbsql.daemon.certificates import Authority, new_key
from exdbsql.monitoring import certificates
from exdbsql.monitoring.status import database_status
from exdbsql.monitoring.warnings import DAY_S
from exdbsql.schema.credentials.expiry import expiries

KEY = new_key()


def certificate(name, days, issuer=None, key=None):
    """An authority, which is self-signed without `issuer`."""
    key = key or new_key()
    end = datetime.now(UTC) + timedelta(days=days)
    builder = issuing._builder(issuing._name(name), issuing._load_key(key), end, is_authority=True)
    issuer_name, issuer_key = issuer or (name, key)
    return Authority(issuing._sign(builder, issuing._name(issuer_name), issuing._load_key(issuer_key)), key)


def days(ends):
    return [(kind, subject, round((end - time()) / DAY_S)) for kind, subject, end in ends]


def test_only_the_authorities_of_the_chain_count():
    root = certificate("root", 20)
    middle = certificate("middle", 10, ("root", root.key))
    leaf = certificate("leaf", 90, ("middle", middle.key))
    others = certificate("unused", 1), certificate("root", 500), certificate("root", 2, key=root.key)
    trusted = tuple(ssl.PEM_cert_to_DER_cert(one.certificate) for one in (*others, root))
    expected = [("leaf", "CN=leaf", 90), ("intermediate", "CN=middle", 10), ("authority", "CN=root", 20)]
    chain = (leaf.key + leaf.certificate + "Bag Attributes\n" + middle.certificate).replace("\n", "\r\n")
    assert days(expiries(chain.encode(), trusted)) == expected
    trusted += ssl.PEM_cert_to_DER_cert(middle.certificate), b"no certificate"
    assert days(expiries(leaf.certificate.encode(), trusted)) == expected


@pytest.fixture(params=["sql", "cluster"])
def install(request, database, tmp_path):
    """Writes the certificate of a watched port. The first one ends in 31 days."""
    files = tmp_path / "node.crt", tmp_path / "node.key"

    def write(lifetime, key=KEY):
        files[0].unlink(missing_ok=True)
        files[0].write_text(certificate("db1", lifetime, key=key).certificate)

    files[1].write_text(KEY)
    write(31)
    tls = SslParameters(cert_file_pem=str(files[0]), pkey_file_pem=str(files[1]))
    port = ServerCertificate(*files) if request.param == "sql" else TlsContexts(tls)
    database.certificates.close()  # The tests run the checks themselves.
    database.certificates.add(request.param, port.in_use)
    return write


def test_the_warning_follows_the_certificate_in_use(database, install):
    assert database_status(database).warnings == ()
    install(29)
    (warning,) = database_status(database).warnings
    assert '"CN=db1"' in warning and f"expires on {datetime.now(UTC) + timedelta(days=29):%Y}-" in warning
    install(365, key=new_key())
    assert database_status(database).warnings == (warning,)
    install(365)
    assert database_status(database).warnings == ()
    install(-0.01)
    status = database_status(database)
    assert status.ready and "expired on" in status.warnings[0]


def test_the_log_repeats_a_warning_every_day(database, install, monkeypatch, caplog):
    counts, now = [], time()
    for day in (0, 2, 2.5, 3.1):
        monkeypatch.setattr(certificates, "time", lambda day=day: now + day * DAY_S)
        database.certificates.log_warnings()
        counts.append(caplog.text.count("expires on"))
    assert counts == [0, 1, 1, 2]
