"""Alembic's environment, with one function of each language, a view and a trigger."""

import os

import sqlalchemy as sa
from alembic import context
from alembic_utils.pg_function import PGFunction
from alembic_utils.pg_trigger import PGTrigger
from alembic_utils.pg_view import PGView
from alembic_utils.replaceable_entity import register_entities

GREET = f"RETURNS text LANGUAGE sql AS $$ SELECT '{os.environ['GREETING']} ' || name $$"
SHOUT = "RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.name := upper(NEW.name); RETURN NEW; END $$"
FIRING = "BEFORE INSERT ON public.guest FOR EACH ROW EXECUTE FUNCTION public.shout()"
register_entities(
    [
        PGFunction("public", "greet(name text)", GREET),
        PGFunction("public", "shout()", SHOUT),
        PGView("public", "greetings", "SELECT greet(name) FROM guest"),
        PGTrigger("public", "shout", FIRING, "public.guest"),
    ],
    entity_types=[PGFunction, PGView, PGTrigger],
)
metadata = sa.MetaData()
sa.Table("guest", metadata, sa.Column("name", sa.Text))

with sa.create_engine(os.environ["SQLALCHEMY_URL"]).begin() as connection:
    metadata.create_all(connection)
    context.configure(connection=connection, target_metadata=metadata)
    context.run_migrations()
