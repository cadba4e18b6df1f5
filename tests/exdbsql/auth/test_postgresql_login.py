"""libpq logs in with TLS and SCRAM."""

import psycopg
import pytest


def log_in(service, **options):
    options = {"user": "ann", "password": "sesame", **options}
    return psycopg.connect(host="127.0.0.1", port=service.address.port, dbname="test", **options)


@pytest.mark.parametrize("sslmode", ["disable", "verify-full"])
def test_login(serve, certificates, sslmode):
    with log_in(serve(), sslmode=sslmode, sslrootcert=certificates.ca) as connection:
        assert connection.pgconn.ssl_in_use == (sslmode != "disable")
        assert connection.info.parameter_status("is_superuser") == "off"
        assert connection.execute("SELECT current_user, length(%s)", ["x" * 300_000]).fetchone() == ("ann", 300_000)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"password": "wrong"}, "password authentication failed"),
        ({"user": "nobody"}, "password authentication failed"),
        ({"options": "-c role=exdb"}, "permission denied"),
        ({"options": "--Session-Authorization=exdb"}, "permission denied"),
    ],
)
def test_refusal(serve, options, message):
    with pytest.raises(psycopg.OperationalError, match=message):
        log_in(serve(), **options)


def test_revoke_applies_to_prepared_statements(serve, admin):
    with log_in(serve(), autocommit=True) as connection:
        connection.execute("SELECT * FROM t", prepare=True)
        admin.execute("REVOKE ALL ON t FROM ann")
        with pytest.raises(psycopg.errors.InsufficientPrivilege):
            connection.execute("SELECT * FROM t", prepare=True)
