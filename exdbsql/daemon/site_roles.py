"""The SQL with which ``exdbsql init --sites`` and ``exdbsql confine`` give each site a role and admit it."""

from typing import Final

from exdbsql.daemon.certificates import public_key_of

ADMIT_SCRIPT: Final = "admit.sql"

GROUP: Final = """
-- Only the hub has the statements below. The role of each confined site is a member of this one.
CREATE ROLE sites;
"""

SAMPLE_POLICIES: Final = """
-- Site n acts as the role site_n on the hub, and exchanges only its own rows.
ALTER TABLE reading ENABLE ROW LEVEL SECURITY;
ALTER TABLE price ENABLE ROW LEVEL SECURITY;
CREATE POLICY own_rows ON reading USING ('site_' || site = current_user);
CREATE POLICY own_rows ON price USING ('site_' || site = current_user);
-- One site's clashing or refused rows must not stop the exchanges of others.
ALTER TABLE reading SET (on_error = 'quarantine', on_conflict = 'newest_column');
"""

SAMPLE_GRANTS: Final = """\
GRANT SELECT, INSERT, UPDATE, DELETE ON reading TO sites;
GRANT USAGE ON SEQUENCE reading_id_seq TO sites;
GRANT SELECT ON price TO sites;
"""


def admit_script(node_id: int, key: str, *, has_role: bool = False) -> str:
    """The statements that admit the site with this private key. Its role is also its login."""
    role = f"site_{node_id}"
    admit = f"ALTER CLUSTER ADMIT SITE {node_id} AS {role}\n    KEY '{public_key_of(key)}'"
    return f"{admit};\n" if has_role else f"CREATE ROLE {role} LOGIN IN ROLE sites;\n{admit}\n    LOGINS ({role});\n"
