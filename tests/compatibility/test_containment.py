"""Knowledge of earlier releases stays in engine/upgrade, docs/reference/upgrading.md and the changelog."""

import re
from dataclasses import MISSING, fields

import pytest
from released import ROOT

from exdbsql.engine.query.functions.information_functions import SIGNATURES
from exdbsql.engine.query.functions.registry import REGISTRY
from exdbsql.engine.query.functions.signatures import Function
from exdbsql.engine.upgrade import allow_list
from exdbsql.engine.upgrade.level_1.binding import WITHOUT_PARTITIONS
from exdbsql.engine.upgrade.rules import LEVEL_0_RULES
from exdbsql.extensions.system_views import functions as system_views
from exdbsql.schema.model.objects import access, table
from exdbsql.schema.model.statements import access_actions, ddl_actions, ddl_statements
from exdbsql.schema.syntax import nodes

SOURCES = {
    path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8")
    for folder in ("schema", "engine", "cluster", "exdbsql", "shell")
    for path in (ROOT / folder).rglob("*.py")
    if path.resolve() == ROOT.resolve() / path.relative_to(ROOT) and "upgrade" not in path.parts[len(ROOT.parts) :]
}


def files_with(pattern, *folders):
    return {name for name, text in SOURCES.items() if name.startswith(folders or "") and re.search(pattern, text)}


def test_the_front_end_the_library_and_consensus_know_one_version():
    pattern = r"(?i)feature[ _]level|\blevel[ _][012]\b|(first|second|earlier|previous) releases?\b(?! an)"
    assert not files_with(pattern, "schema/", "engine/query/", "engine/mvcc/", "cluster/core/")


def test_few_modules_ask_for_overrides_or_set_them():
    assert files_with(r"\b(active_overrides|overriding|fallbacks)\(") == {
        "engine/ddl/altered_rows.py",
        "engine/query/binder/scalars/casts.py",
        "engine/query/binder/definitions.py",
        "engine/txn/altering/rebuilds.py",
        "schema/versioning/overrides.py",
        "schema/model/dictionary.py",
        "engine/query/dictionary.py",
    }


def test_each_hook_is_listed_and_has_a_replacement_and_none_is_added():
    """DDL at the current level is logged as its result, so a new feature needs none."""
    lines = (ROOT / "engine/upgrade/hooks.txt").read_text(encoding="utf-8").splitlines()
    listed = [line for line in lines if line and not line.startswith("#")]
    replaced = [one for one in LEVEL_0_RULES.functions if _is_marked(one) and ".upgrade." not in one.__module__]
    assert len(replaced) == sum(len(re.findall(r"(?m)^ *@overridable$", text)) for text in SOURCES.values()) <= 75
    functions = [f"{one.__module__.removeprefix('exdbsql.')}.{one.__qualname__}" for one in replaced]
    assert sorted(listed) == sorted([*functions, *files_with(r"(?<!def )has_current_rules\(")])


def _is_marked(function):
    return getattr(function, "__globals__", {}).get("__name__") == "exdbsql.schema.versioning.overrides"


def test_the_signatures_of_level_1_still_exist():
    """A changed signature would make old logs fail, because the allow-list would not find it."""
    current = [one for table in (REGISTRY.functions, REGISTRY.operators) for ones in table.values() for one in ones]
    current += system_views.MODULE.functions
    current += WITHOUT_PARTITIONS.values()
    current += [Function(name, args, result, "") for name, (forms, result) in SIGNATURES.items() for args in forms]
    missing = allow_list.signatures() - set(map(allow_list.signature, current))
    assert missing == {f"to_reg{kind}(text)" for kind in ("class", "namespace", "role", "type")}  # bound by rule


def test_the_optional_fields_that_level_1_lacks():
    """A new field for syntax that level 1 accepts belongs in the allow-list, or its logs would no longer replay."""
    unknown = set()
    for classes, modules in ((allow_list.DDL, (ddl_statements, ddl_actions, table)), (allow_list.NODES, (nodes,))):
        for name, known in classes.items():
            kind = next(getattr(module, name) for module in (*modules, access_actions, access) if hasattr(module, name))
            optional = [
                one for one in fields(kind) if one.compare and (one.default, one.default_factory) != (MISSING,) * 2
            ]
            unknown |= {f"{name}.{one.name}" for one in optional if one.name not in known}
    locks = {f"{name}.locks" for name in ("Select", "SetOperation", "Values")}
    routines = {"GrantPrivileges.routines", "SetOwner.routine"}
    waivers = {"Table.enforces_references", "Table.has_late_constraints", "ValidateConstraint.is_valid"}
    methods = {
        "AlterIndex.options",
        "IndexDef.method",
        "IndexDef.options",
        "IndexColumn.class_sql",
    }  # Level 1 parses and discards them.
    exclusions = {f"Create{name}.exclusions" for name in ("Table", "TableLike", "MaterializedView")}
    others = {"AlterView.column", "IndexDef.exclusion", "Join.using_alias", "TableFunction.columns"}
    storage = {
        "Table.storage",
        "Table.strict_conflicts",
        "StorageSetting.storage",
        "StorageSetting.strict_conflicts",
        "Table.counters",
        "StorageSetting.counters",
        "Table.on_error",
        "StorageSetting.on_error",
        "Table.on_conflict",
        "StorageSetting.on_conflict",
    }
    assert unknown == {
        "SortKey.using",
        "SortKey.schema",
        "Access.admissions",
        "GrantRoles.grantors",
        *(
            "ConfigureRole.database",
            "ConfigureRole.for_all",
            "ConfigureRole.from_current",
            "AlterDatabase.from_current",
        ),
        *("CreateDatabase.is_distributed", "AlterDatabase.home"),
        *("CreateDatabase.template", "CreateDatabase.flags", "CreateDatabase.ctype", "AlterDatabase.flags"),
        "Column.is_virtual",
        "Check.uses_session_zone",
        "UniqueKey.include",  # Level 1 parses and discards it.
        *storage,
        *("Table.partition_key", "Table.partition_of"),
        *locks,
        *routines,
        *waivers,
        *methods,
        *exclusions,
        *others,
        *("Call.database", "Call.json", "Call.overload", "TableRef.sample"),
        *("Operator.overload", "Prefix.overload", "Quantified.overload"),
        *(f"{name}.{field}" for name in ("View", "SetViewOptions") for field in ("check_option", "defaults")),
        "IndexColumn.ignores_padding",
        *("Collate.schema", "Column.key_rule", "IndexColumn.collation", "IndexColumn.key_rule"),
    }


@pytest.mark.parametrize(
    ("pattern", "exempt"),
    [
        (r"(first|second|third|earlier|previous|older|former) release|older (node|member|leader)", None),
        (r"e820670|2b5eeb6|9c5b04e|c407822|8b4e247|feature level [01]|(during|in) a rolling upgrade", None),
        (r"(?<![\d.])0\.[1-3]\.[01x]\b", "performance.md"),  # A benchmark may compare with a release.
        (r"(?<!Features: )\blevel \d", "contributing.md"),  # It tells which level a new form needs.
    ],
)
def test_only_the_upgrading_page_speaks_of_releases_and_levels(pattern, exempt):
    pages = [page for page in (ROOT / "README.md", *(ROOT / "docs").rglob("*.md")) if page.name != exempt]
    assert [page.name for page in pages if re.search(pattern, words_of(page), re.IGNORECASE)] == ["upgrading.md"]


def words_of(page):
    """The text on one line and without the targets of links, either of which could split a phrase."""
    return " ".join(re.sub(r"\]\(.*?\)", "", page.read_text(encoding="utf-8")).split())
