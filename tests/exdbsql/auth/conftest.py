"""Certificates, and services that ask for passwords."""

from contextlib import ExitStack, closing

import pytest
import trustme

from exdbsql.auth.authenticator import AuthPolicy
from exdbsql.auth.tls import ServerCertificate
from exdbsql.common.address import Address
from exdbsql.server.service import SqlService


class Certificates:
    def __init__(self, folder):
        self.ca, self.cert, self.key = folder / "ca.crt", folder / "node.crt", folder / "node.key"
        self.renew()

    def renew(self, host="127.0.0.1"):
        """Replace all files, using a new CA."""
        authority = trustme.CA()
        issued = authority.issue_cert(host)
        authority.cert_pem.write_to_path(self.ca)
        issued.cert_chain_pems[0].write_to_path(self.cert)
        issued.private_key_pem.write_to_path(self.key)


@pytest.fixture
def certificates(tmp_path):
    return Certificates(tmp_path)


@pytest.fixture
def admin(database):
    """A superuser's connection. The user ann has the password "sesame"."""
    with closing(database.connect()) as connection:
        connection.autocommit = True
        connection.execute("CREATE USER ann PASSWORD 'sesame'")
        connection.execute("GRANT ALL ON t TO ann")
        yield connection


@pytest.fixture
def serve(database, admin, certificates):
    """Starts a service with the given policy; by default with passwords and TLS."""
    with ExitStack() as stack:

        def start(method="password", tls=True, settings=None, **policy):
            certificate = ServerCertificate(certificates.cert, certificates.key) if tls else None
            auth = AuthPolicy(method, certificate=certificate, **policy)
            service = SqlService(database, Address("127.0.0.1", 0), workers=2, auth=auth, settings=settings)
            service.start()
            stack.callback(service.stop)
            return service

        yield start
