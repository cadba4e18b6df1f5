"""Copies of the database, and the stored settings of roles and databases."""

from ..generator import feature
from ..servers import OWN_SETTINGS

OWN = dict.fromkeys(OWN_SETTINGS, ("1", "'two words'", "''", "-1.5"))
HARMLESS = OWN | {"statement_timeout": ("'10min'", "900000")}
"""The sessions of the program get the values of the database too."""
ANY = HARMLESS | {
    "search_path": ("other, public", "'Odd name', other"),
    "DateStyle": ("'ISO, DMY'", "iso, ymd"),
    "default_transaction_isolation": ("serializable", "'repeatable read'"),
}
SCOPES = {
    "ROLE ALL": OWN,
    "ROLE ALL IN DATABASE :database": HARMLESS,
    "DATABASE :database": HARMLESS,
    "ROLE :own": ANY,
    "ROLE :own IN DATABASE :database": ANY,
}


@feature(5, in_transaction=False)
def copy_database(g):
    g.need(len(g.history) > 40)
    table = g.table("rpv")
    g.need(not table.is_temporary)
    yield "RESET ROLE"
    yield f"CREATE TABLE links AS SELECT '{table}'::regclass AS r, ARRAY['{table}', 'mood']::regtype[] AS t"
    yield from (f"\\template {g.randrange(3)}", "DROP TABLE links")


def _configure(g, own):
    scope = g.choice(list(SCOPES))
    name = own if g.chance(0.5) else g.choice(list(SCOPES[scope]))
    value = g.choice(SCOPES[scope][name])
    options = {
        f"ALTER {scope} SET {name} = {value}": 4,
        f"SET {name} = {value}; ALTER {scope} SET {name} FROM CURRENT": 3,
        f"ALTER {scope} {g.choice([f'RESET {name}', f'SET {name} TO DEFAULT'])}": 2,
        f"ALTER {scope} RESET ALL": 0.5 * (scope != "ROLE ALL"),
        f"ALTER {scope} SET {name} = {value}; SELECT 1 / 0": 0.5,
    }
    return "\\configure " + g.choices(list(options), options.values())[0]


@feature(2.5, in_transaction=False)
def store_settings(g):
    """The steps often have one setting, so that the order of the scopes matters."""
    own = g.choice(OWN_SETTINGS)
    return [_configure(g, own) for _ in range(g.randint(2, 6))]
