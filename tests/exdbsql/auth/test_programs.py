"""Authentication in the configuration and the shell."""

from contextlib import closing
from unittest.mock import Mock

import pytest

import exdbsql
from exdbsql.daemon.authentication import auth_policy
from exdbsql.daemon.config import check_config
from exdbsql.schema.credentials.passwords import make_verifier
from exdbsql.schema.errors import InterfaceError
from exdbsql.shell.app import ShellOptions, run_shell
from exdbsql.shell.connection.targets import link_to
from exdbsql.shell.editor.history import holds_secret


def policy(folder, **sql):
    return auth_policy(
        check_config({"database": {"name": "d", "schema": "s.sql", "is_disk": False}, "sql": sql}, folder / "node.toml")
    )


@pytest.mark.parametrize(
    ("sql", "method", "warning"),
    [
        ({"listen": "127.0.0.1:1"}, "auto", None),
        ({"allow_remote": True}, "auto", "full access"),
        ({"auth": "trust"}, "trust", "full access"),
        ({"allow_remote": True, "admin_password": "sesame"}, "auto", "not encrypted"),
        ({"auth": "password", "ssl_cert_file": "node.crt", "ssl_key_file": "node.key"}, "password", None),
    ],
)
def test_the_method_of_a_configuration(tmp_path, certificates, caplog, sql, method, warning):
    assert policy(tmp_path, **{"listen": "0.0.0.0:1", **sql}).method == method
    assert warning in caplog.text if warning else not caplog.text


@pytest.mark.parametrize("store", [str, make_verifier])
def test_the_password_file_holds_a_password_or_a_verifier(tmp_path, serve, store):
    (tmp_path / "password").write_bytes(f"\ufeff{store('first')}\r\n".encode())
    service = serve(initial_verifier=policy(tmp_path, admin_password_file="password").initial_verifier)
    with closing(exdbsql.connect(f"exdb://:first@{service.address}/")) as connection:
        assert connection.execute("SELECT current_user").fetchone() == ("exdb",)


@pytest.mark.parametrize(
    ("sql", "message"),
    [
        ({"admin_password": ""}, "is empty"),
        ({"admin_password_file": "missing"}, "cannot be read"),
        ({"ssl_cert_file": "ca.crt", "ssl_key_file": "node.key"}, "key values mismatch"),
        ({"ssl_cert_file": "missing", "ssl_key_file": "node.key"}, "No such file"),
    ],
)
def test_invalid_configurations(tmp_path, certificates, sql, message):
    with pytest.raises(InterfaceError, match=message):
        policy(tmp_path, **sql)


def test_the_shell_prompts_only_at_a_terminal_and_keeps_the_password(serve, monkeypatch, capsys):
    prompt = Mock(side_effect=["sesame", "n@w/#"])
    monkeypatch.setattr("getpass.getpass", prompt)
    commands = ("\\c", "ALTER USER ann PASSWORD 'n@w/#'", "\\c", "SELECT upper(current_user)")
    options = ShellOptions(f"exdb://ann@{serve().address}/?sslmode=require", commands)
    monkeypatch.setattr("sys.stdin", Mock(isatty=lambda: False))
    assert (run_shell(options), prompt.call_count) == (2, 0)
    assert "requires a password" in capsys.readouterr().err
    monkeypatch.setattr("sys.stdin", Mock(isatty=lambda: True))
    assert (run_shell(options), prompt.call_count) == (0, 2)
    output = "".join(capsys.readouterr())
    assert "ANN" in output and "sesame" not in output


def test_a_target_without_a_scheme_is_not_quoted():
    with pytest.raises(InterfaceError, match="needs a URL") as caught:
        link_to("ann:sesame@localhost:1")
    assert "sesame" not in str(caught.value)


def test_passwords_stay_out_of_the_history():
    assert all(
        map(holds_secret, ["\\c exdb://a:b/c d@h/", "\\c a:b@h", "\\! EXDB_PASSWORD=x y", "ALTER USER a\nPASSWORD'x'"])
    )
    assert not any(map(holds_secret, ["\\c exdb://ann@h:1/", "SELECT password_hash FROM t", "SELECT a::jsonb @> b"]))
