"""Configuration values from the environment and from the secret file."""

import pytest

from exdbsql import InterfaceError
from exdbsql.daemon.config import load_config
from exdbsql.daemon.initialize import InitPlan, write_cluster


@pytest.fixture
def load(tmp_path, monkeypatch):
    path = write_cluster(tmp_path, InitPlan())[0]

    def load(**variables):
        for name, value in variables.items():
            monkeypatch.setenv(f"EXDBSQL_{name}", value)
        config = load_config(path)
        return config, config.cluster.parameters(resolve=config.resolve)

    return load


def test_keys_of_every_type_and_depth_are_overridden(load, tmp_path):
    config, params = load(
        DATABASE_NAME="123",
        DATABASE_SCHEMA="other.sql",
        DATABASE_IS_DISK="true",
        SQL_AUTH="password",
        SQL_ADMIN_PASSWORD="true",
        CLUSTER_nodeId="1",
        CLUSTER_NODES='[{addr = "a:1"}, {addr = "b:1", qrank = 2}]',
        CLUSTER_LISTEN="[::]:1",
        CLUSTER_SECRET="1" * 16,
        CLUSTER_WINDOW_LENGTH="7",
        CLUSTER_NWPARAMS_KEEPALIVETIME="50",
        CLUSTER_NWPARAMS_SSL_PARAMS_CA_FILE="ca.crt",
    )
    assert (config.database.name, config.database.schema_file, config.database.is_disk) == ("123", "other.sql", True)
    assert (config.sql.auth, config.sql.admin_password.get_secret_value()) == ("password", "true")
    assert (params.nodeId, params.nodes[1].qrank, params.listen, params.window.length) == (1, 2, "[::]:1", 7)
    assert (params.tcp.keepAliveTime, params.tcp.ssl_params.ca_file) == (50, str(tmp_path / "ca.crt"))
    assert params.secret == "1" * 16 and params.secret not in repr((config, params))


@pytest.mark.parametrize(("name", "value"), [("SQL_WORKERS", "many"), ("SQL_WORKERS", "0"), ("CLUSTER_SECRET", "")])
def test_an_error_names_the_variable(load, name, value):
    with pytest.raises(InterfaceError, match=f"EXDBSQL_{name}"):
        load(**{name: value})


@pytest.mark.parametrize(
    ("name", "closest"),
    [("SQL_WORKER", "SQL_WORKERS"), ("ARCHIVE_ULR", "ARCHIVE_URL"), ("ARCHIV_URL", "ARCHIVE_URL"), ("SQL_PORT", "")],
)
def test_a_misspelt_variable_is_refused(load, name, closest):
    with pytest.raises(InterfaceError, match=f"(?s)EXDBSQL_{name} matches no.*closest is EXDBSQL_{closest}"):
        load(**{name: "3"})


def test_service_links_and_other_variables_are_accepted(load):
    links = {"SERVICE_HOST": "127.0.0.1", "SERVICE_PORT": "1", "SERVICE_PORT_SQL": "1", "PORT": "tcp://127.0.0.1:1"}
    links |= {"PORT_1_TCP": "tcp://127.0.0.1:1", "PORT_1_TCP_ADDR": "127.0.0.1"}
    variables = {service + name: text for service in ("", "SQL_", "CLUSTER_DB_") for name, text in links.items()}
    assert load(**variables, TEST_SEED="1", PAGER="less", SHARED_DIR="a")[0].sql.workers == 32


def test_an_exposed_empty_or_missing_secret_file_is_reported(load, tmp_path, caplog):
    path = tmp_path / "cluster.secret"
    path.chmod(0o644)
    load()
    assert "set its mode to 0600" in caplog.text
    path.write_text("\n")
    with pytest.raises(InterfaceError, match="at least 16 characters"):
        load()
    path.unlink()
    with pytest.raises(InterfaceError, match="secret_file cannot be read"):
        load()
