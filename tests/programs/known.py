"""The accepted differences from PostgreSQL. Keep each predicate narrow, and delete it with its cause."""

import re
from dataclasses import dataclass

from .sessions import Outcome, Session

KNOWN = []
ROW_ERRORS = ("21000", "22", "23", "44000", "P0001")
FOREIGN_KEYS = """
SELECT conname, confdeltype IN ('c', 'n'), confupdtype IN ('c', 'n'),
       format('SELECT %I FROM %s WHERE %1$I IS NOT NULL EXCEPT SELECT %3$I FROM %s',
              child.attname, conrelid::regclass, parent.attname, confrelid::regclass)
FROM pg_constraint JOIN pg_class ON pg_class.oid = conrelid
JOIN pg_attribute child ON child.attrelid = conrelid AND conkey = ARRAY[child.attnum]
JOIN pg_attribute parent ON parent.attrelid = confrelid AND confkey = ARRAY[parent.attnum]
WHERE relname = '{}'
"""
"""The foreign keys of a table: the name, whether DELETE and UPDATE have actions, and a query for the orphans."""

OBSERVED_ACTION = """
SELECT 1 FROM pg_constraint JOIN pg_class ON pg_class.oid = conrelid
WHERE relname = '{}' AND confupdtype IN ('c', 'n') AND EXISTS (SELECT FROM pg_trigger WHERE NOT tgisinternal)
"""
"""Has a row if an UPDATE has an action on the table, and the database has triggers."""


@dataclass
class Difference:
    statement: str
    expected: Outcome
    actual: Outcome
    steps: list[str]
    earlier: Outcome | None
    """The first outcome of the same query in the same old snapshot."""
    session: Session
    """The program's session in exdbsql."""
    reference: Session
    """The program's session in PostgreSQL."""


def known(predicate):
    KNOWN.append(predicate)
    return predicate


def explain(difference):
    """The name of the known difference, or None."""
    return next((predicate.__name__ for predicate in KNOWN if predicate(difference)), None)


@known
def first_of_several_violations(d):
    """Rows take each step of a change together and in another order, so another violation can be found first."""
    return all(
        outcome.sqlstate.startswith(ROW_ERRORS) or "violates row-level security" in outcome.message
        for outcome in (d.expected, d.actual)
    )


@known
def old_snapshot_after_ddl(d):
    """An old snapshot keeps its result or gets 40001 (docs/reference/schema-changes.md). PostgreSQL's DDL ignores snapshots."""
    since = "\n".join(d.steps).rpartition("\\snapshot")[2]
    has_ddl = re.search(r"\b(ALTER|DROP|TRUNCATE|REFRESH|CREATE)\b", since)
    if (
        d.earlier
        and has_ddl
        and d.actual.rows
        and not d.expected.rows
        and d.expected.columns == d.actual.columns
        and (d.actual.columns != d.earlier.columns or re.search(r"SELECT r |to_jsonb\(r\)", d.statement))
    ):
        return d.actual.tag == d.earlier.tag  # the same rows with other columns, of a table that PostgreSQL has emptied
    return d.earlier and has_ddl and (d.actual == d.earlier or d.actual.sqlstate == "40001")


@known
def definition_parsed_under_new_type(d):
    """PostgreSQL parses a definition again with all its implicit casts. Here only one with a string is tested that way."""
    retyped = re.search(r"ALTER TABLE .* TYPE ", d.statement)
    return retyped and (d.expected.sqlstate in ("42883", "42P17") or d.actual.sqlstate in ("42883", "22P02"))


@known
def retyped_beside_an_equal_overload(d):
    """PostgreSQL parses a check again, and fails if a newer overload fits as well. Here the call keeps its function."""
    is_ambiguous = d.expected.sqlstate == "42725" and re.match(r"function \w+\.", d.expected.message)
    return is_ambiguous and not d.actual.sqlstate and re.fullmatch(r"ALTER TABLE \S+ ALTER \w+ TYPE \w+", d.statement)


@known
def routine_named_like_a_built_in(d):
    """DDL looks only among the users' routines (docs/reference/routines.md)."""
    named = re.match(r'routine name "(\w+)" is not unique', d.expected.message)
    query = "SELECT FROM pg_proc WHERE proname = '{}' AND pronamespace = 'pg_catalog'::regnamespace"
    return named and not d.actual.sqlstate and d.session.require(query.format(named[1]))


@known
def ddl_beside_deferred_checks(d):
    """Deferred constraints are not triggers, so they do not prevent DDL on their table (docs/reference/definitions.md)."""
    return d.expected.sqlstate == "55006" and "pending trigger events" in d.expected.message


@known
def first_of_several_mistakes(d):
    """Both refuse a statement with two mistakes, but check them in another order, such as SET before WHERE."""
    if d.expected.message.startswith("cannot alter type of a column used"):
        return d.actual.sqlstate == "42804" or d.actual.sqlstate.startswith("22")
    if d.actual.message.startswith("cannot alter type of a column used"):
        return d.expected.sqlstate == "42804"
    states = {d.expected.sqlstate, d.actual.sqlstate}
    if states == {"42703", "42P01"}:
        return d.statement.startswith("UPDATE") and "(SELECT" in d.statement
    return len(states) == 2 and states <= {"42703", "42883", "42804", "22P02", "22007", "22008", "428C9", "55000"}


@known
def foreign_key_between_types(d):
    """Any number type can reference any other, but dates and timestamps need equal types (docs/reference/definitions.md)."""
    if re.search(r"incompatible types: (date|timestamp).* and (date|timestamp)", d.actual.message):
        return True
    types = r"incompatible types: (numeric|real|double precision) and (\w*int\w*|numeric|amount)\."
    return re.search(types, d.expected.message) and not d.actual.sqlstate.startswith("42")


@known
def generated_column_in_transition_table(d):
    """A fault of PostgreSQL 15: it is NULL for a row that was routed to a partition with another column order."""
    program = "\n".join(d.steps)
    causes = ("PARTITION BY", "GENERATED ALWAYS", "REFERENCING NEW")
    if d.statement != "TABLE audit" or not all(cause in program for cause in causes):
        return False
    expected, actual = (sorted(re.sub(r"\d+\.0\b", "", str(row)) for row in one.rows) for one in (d.expected, d.actual))
    return expected == actual


@known
def index_method_for_any_type(d):
    """GIN and GiST accept every built-in type that has an order (docs/reference/search.md)."""
    return 'has no default operator class for access method "gi' in d.expected.message


@known
def deferrable_arbiter(d):
    """Both refuse ON CONFLICT on a deferrable key, but PostgreSQL only once a row reaches that key's index."""
    return "ON CONFLICT does not support deferrable" in d.actual.message and d.expected.tag != "INSERT 0 1"


@known
def update_shifts_keys(d):
    """Unique keys are checked after all rows have changed (docs/reference/routines.md), and in PostgreSQL after each row."""
    key = re.search(r"Key \((.+?)\)=", d.expected.message) if d.expected.sqlstate == "23505" else None
    return key and not d.actual.sqlstate and any(f"{column} + " in d.statement for column in key[1].split(", "))


@known
def name_of_copied_key(d):
    """LIKE names a key after its columns. PostgreSQL uses the names that they had when the original was created."""
    missing = re.match(r'constraint "(t\d+)_.*_key\d*" .* does not exist', d.actual.message)
    return missing and re.search(rf"(?s) RENAME .*(TABLE|PARTITION) {missing[1]} ", "\n".join(d.steps[:-1]))


@known
def action_before_check(d):
    """Referential actions precede all checks (docs/reference/definitions.md). In PostgreSQL, the order of the rows decides."""
    if d.expected.sqlstate != "23503" or d.actual.sqlstate:
        return False
    if remaining := re.match(r'update or delete .* constraint "(.+)" on table "(.+)"', d.expected.message):
        name, table = remaining.groups()
    elif re.match(r"MERGE .* THEN DELETE|(MERGE .* )?UPDATE .*SET (.*, )?id = (t\.)?id \+", d.statement):
        table, name = re.findall(r'"(.+?)"', d.expected.message)[:2]
    else:
        return False
    d.session.require("RESET ROLE")  # Policies could hide rows. The runner undoes this, or ends the program.
    keys = d.session.require(FOREIGN_KEYS.format(table))
    deletes, updates = (re.search(rf"\b{word}\b", d.statement) for word in ("DELETE", "UPDATE"))
    has_action = any(
        (deletes and on_delete == b"t") or (updates and on_update == b"t") for _, on_delete, on_update, _ in keys
    )
    return has_action and [d.session.require(query.decode()) for key, *_, query in keys if key.decode() == name] == [[]]


@known
def check_before_observed_action(d):
    """With triggers, the order of the rows decides whether an action precedes a check (docs/reference/definitions.md)."""
    own = re.search(r'on table "(.+)" violates foreign key(?s:.*) is not present in table "\1"', d.actual.message)
    if not own or d.expected.sqlstate or not re.match(r"UPDATE .* id = id \+", d.statement):
        return False
    return d.reference.require(OBSERVED_ACTION.format(own[1]))


@known
def temporary_trigger_without_its_function(d):
    """Another session's DROP ... CASCADE does not reach temporary objects (docs/reference/definitions.md)."""
    missing = re.fullmatch(r"function (\w+)\(\) does not exist", d.actual.message.partition("\n")[0])
    if not missing or d.expected.sqlstate:
        return False
    program, session, droppers = "\n".join(d.steps), "0", set()
    for step in d.steps:
        if step.startswith("\\session "):
            session = step.split()[1]
        elif re.search(rf"DROP \w+ {missing[1]}\b.* CASCADE", step):
            droppers.add(session)
    table = re.search(rf"CREATE TRIGGER {missing[1]} .* ON (\w+) ", program)
    return table and droppers and session not in droppers and f"CREATE TEMP TABLE {table[1]} " in program


@known
def merge_as_writer_of_all_data(d):
    """A fault of PostgreSQL 15: `pg_write_all_data` adds no privilege if the role has another one that MERGE needs."""
    roles = [step for step in d.steps if re.match(r"(RE)?SET (LOCAL )?ROLE", step)]
    is_denied = d.statement.startswith("MERGE") and d.expected.message.startswith("permission denied for table")
    may_read = not any(re.match(r"REVOKE (SELECT|ALL)", step) for step in d.steps)
    return is_denied and may_read and roles[-1:] == ["SET ROLE pg_write_all_data"]


@known
def row_moved_by_merge(d):
    """It is refused beside transition tables (docs/reference/routines.md)."""
    return d.actual.sqlstate == "0A000" and d.actual.message.startswith("MERGE cannot move a row")


@known
def foreign_key_to_own_partition(d):
    """PostgreSQL 15 takes its own use of the referenced partition for an active query (docs/reference/partitions.md)."""
    used = re.match(r'cannot ALTER TABLE "(\w+)" because it is being used by active queries', d.expected.message)
    key = used and re.match(rf"ALTER TABLE (\S+) ADD .* REFERENCES ((other\.)?{used[1]}) ", d.statement)
    if not key or d.actual.sqlstate:
        return False
    return d.session.require(f"SELECT FROM pg_partition_ancestors('{key[2]}') WHERE relid = '{key[1]}'::regclass")


@known
def literal_compared_with_composite(d):
    """The literal takes the composite type (docs/reference/sql.md). PostgreSQL reads it as a `record`, which has no input."""
    is_read = not d.actual.sqlstate or d.actual.message.startswith("malformed record literal")
    return d.expected.message.startswith("input of anonymous composite types") and is_read


@known
def type_in_missing_schema(d):
    """A cast reports that the type is missing, and PostgreSQL that its schema is."""
    return (d.expected.sqlstate, d.actual.sqlstate) == ("3F000", "42704") and d.actual.message.startswith('type "')


@known
def identity_of_an_unchanged_partition(d):
    """Only the partitions in which a row changes need a replica identity (docs/reference/change-stream.md)."""
    table = re.match(r'cannot (?:update|delete from) table "(\w+)"', d.expected.message)
    return table and any(re.search(rf"ATTACH PARTITION (\w+\.)?{table[1]} ", step) for step in d.steps)


@known
def unfit_identity_without_publications(d):
    """It is an error only in a database with a publication (docs/reference/change-stream.md)."""
    is_accepted = "as replica identity" in d.expected.message and not d.actual.sqlstate
    return is_accepted and not d.session.require("SELECT 1 FROM pg_publication")


@known
def cursor_without_a_pruned_partition(d):
    """The cursor is on no row of that partition. PostgreSQL reports this as an error only if its plan has pruned it."""
    lacks = re.match(r'cursor "(\w+)" does not have a FOR UPDATE/SHARE reference', d.expected.message)
    declared = lacks and re.search(rf"DECLARE {lacks[1]} .* FROM (\S+) r WHERE ", "\n".join(d.steps))
    if not declared or d.actual.tag not in ("UPDATE 0", "DELETE 0"):
        return False
    target = re.match(r"(?:UPDATE|DELETE FROM) (\S+)", d.statement)[1]
    below = f"SELECT FROM pg_partition_tree('{declared[1]}') WHERE level > 0 AND relid = '{target}'::regclass"
    return d.session.require(below)


@known
def used_column_before_owner_of_partition(d):
    """Both refuse the new type. PostgreSQL checks the owners of all partitions before it alters the parent."""
    altered = re.match(r"ALTER TABLE (?:\w+\.)?(\w+) .* TYPE ", d.statement)
    foreign = re.match(r"must be owner of table (\w+)", d.expected.message)
    is_used = d.actual.message.startswith("cannot alter type of a column used")
    return altered and foreign and foreign[1] != altered[1] and is_used
