"""Roles, privileges, policies and settings."""

from .. import values
from ..generator import feature
from ..servers import ROLES
from .changes import delete, insert, merge, update, upsert
from .queries import repeat, select
from .routines import call
from .tables import alter_table

TENANT = "nullif(current_setting('app.tenant', true), '')::integer"


@feature(3)
def work_as_role(g, role=None):
    kinds = [select, select, repeat, insert, update, update, delete, upsert, merge, call]
    work = [each(g) for each in g.choices(kinds, k=3)] + ([alter_table(g)] if g.chance(0.1) else [])
    return [f"SET ROLE {role or g.choice(ROLES)}", *work, "RESET ROLE"]


@feature(0.3, in_transaction=True)
def commit_as_role(g):
    return [f"SET LOCAL ROLE {g.choice(ROLES)}", update(g), "COMMIT"]


@feature(1.2)
def create_policy(g):
    table = g.table()
    condition = g.condition(table) if g.chance(0.6) else f"{g.column(table, values.INTEGERS)} % 2 = {TENANT}"
    command = g.choice(["ALL", "ALL", "ALL", "SELECT", "UPDATE", "DELETE"])
    check = g.maybe(" WITH CHECK (true)", 0.7) if command in ("ALL", "UPDATE") else ""
    scope = f"{g.maybe('AS RESTRICTIVE ', 0.15)}FOR {command} TO {g.choice([*ROLES, 'PUBLIC', 'PUBLIC'])}"
    yield f"CREATE POLICY {g.name('y')} ON {table} {scope} USING ({condition}){check}"
    yield f"ALTER TABLE {table} ENABLE ROW LEVEL SECURITY{g.maybe(', FORCE ROW LEVEL SECURITY', 0.2)}"


@feature(1)
def change_policy(g):
    table = g.table()
    [name] = g.lookup(f"SELECT polname FROM pg_policy WHERE polrelid = '{table}'::regclass")
    return g.choice(
        [
            f"DROP POLICY {name} ON {table}",
            f"ALTER POLICY {name} ON {table} USING ({g.condition(table)})",
            f"ALTER TABLE {table} DISABLE ROW LEVEL SECURITY",
        ]
    )


@feature(1)
def change_privileges(g):
    table, role, privilege = g.table("rpv"), g.choice(ROLES), g.choice(["SELECT", "INSERT", "UPDATE"])
    return g.choice(
        [
            f"REVOKE {privilege} ON {table} FROM PUBLIC",
            f"GRANT {privilege}{g.maybe(f' ({g.column(table)})')} ON {table} TO {role}",
            f"ALTER TABLE {table} OWNER TO {role}",
        ]
    )


@feature(1)
def restrict_columns(g):
    table, role, privilege = g.table("rpv"), g.choice(ROLES), g.choice(["SELECT", "INSERT", "UPDATE", "ALL"])
    yield f"REVOKE {privilege} ON {table} FROM PUBLIC"
    yield f"GRANT {privilege} ({', '.join(str(g.column(table)) for _ in range(8))}) ON {table} TO {role}"
    if g.chance(0.3):
        yield f"REVOKE {privilege} ({g.column(table)}) ON {table} FROM {role}"
    yield from work_as_role(g, role)


@feature(0.3)
def restrict_built_in(g):
    role, function = g.choice(ROLES), g.choice(["sha224(bytea)", "sha384(bytea)"])
    yield f"REVOKE EXECUTE ON FUNCTION {function} FROM PUBLIC"
    yield f"GRANT EXECUTE ON FUNCTION {function} TO {g.choice(ROLES)}"
    yield from [f"SET ROLE {role}", f"SELECT length({function.replace('bytea', repr('a'))})", "RESET ROLE"]


@feature(0.3)
def work_as_predefined_role(g):
    """It grants no membership, because concurrent runs share the roles."""
    return work_as_role(g, g.choice(["pg_read_all_data", "pg_write_all_data"]))


@feature(2)
def change_setting(g):
    tenant = ("app.tenant", g.randrange(2))
    name, value = g.choice([tenant, tenant, ("TimeZone", g.choice(["UTC", "Asia/Tokyo"]))])
    if g.chance(0.3):
        return f"SELECT set_config('{name}', '{value}', {g.chance(0.3)})"
    return f"SET {g.maybe('LOCAL ', 0.3)}{name} = '{value}'"
