"""Generated migrations keep a table's kind. tests/clients/test_sqlalchemy.py runs Alembic against a cluster."""

import sqlalchemy as sa
from alembic import command
from alembic.config import Config


def test_the_stock_environment_creates_drops_and_restores_a_distributed_table(tmp_path):
    url, folder, metadata = f"exdbsql:///{tmp_path}/data", tmp_path / "migrations", sa.MetaData()
    command.init(Config(tmp_path / "alembic.ini"), str(folder))
    script = folder / "env.py"
    script.write_text(script.read_text().replace("metadata = None", "metadata = config.attributes['metadata']"))
    config = Config(attributes={"metadata": metadata})
    config.set_main_option("script_location", str(folder))
    config.set_main_option("sqlalchemy.url", url)

    def kind():
        with sa.create_engine(url, poolclass=sa.NullPool).connect() as connection:
            return {row.table: row.kind for row in connection.exec_driver_sql("SHOW TABLES")}.get("reading")

    sa.Table("reading", metadata, sa.Column("id", sa.Integer, primary_key=True), exdbsql_kind="distributed")
    for expected in ("distributed", None):
        command.revision(config, autogenerate=True)
        command.upgrade(config, "head")
        command.check(config)
        assert kind() == expected
        metadata.clear()
    command.downgrade(config, "-1")
    assert kind() == "distributed"
