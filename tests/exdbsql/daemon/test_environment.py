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


def test_a_misspelt_variable_is_reported(load, caplog):
    assert load(SQL_WORKER="3")[0].sql.workers == 32
    assert "the closest is EXDBSQL_SQL_WORKERS" in caplog.text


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
