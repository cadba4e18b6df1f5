"""A hub on the current node."""

import os

c = get_config()  # noqa: F821 - JupyterHub defines it.
c.JupyterHub.db_url = os.environ["SQLALCHEMY_URL"]
c.JupyterHub.ip = "127.0.0.1"
c.JupyterHub.authenticator_class = "dummy"
c.Authenticator.admin_users = {"ann"}
