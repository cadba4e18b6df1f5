"""Builds the catalogs of functions, operators, casts, languages and extensions from the registry."""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.query.catalog import oids
from exdbsql.engine.query.catalog.oids import OWNER, built_in_type_oid
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, SystemView, array, row
from exdbsql.engine.query.catalog.types import ORDERED_TYPES, operator_class_oid
from exdbsql.engine.query.functions.catalog_functions import EXTENSIONS
from exdbsql.engine.query.functions.described import COMPARISONS
from exdbsql.engine.query.functions.registry import REGISTRY, RoutineKind, Signature
from exdbsql.schema.types.registry import TYPES

_PG_CATALOG: Final = oids.NAMESPACES["pg_catalog"]
_INTERNAL: Final = 12
_FIRST_OID: Final = 10000
"""For the rows of pg_cast and pg_amop, to which nothing refers."""
_COMMUTATORS: Final = {"=": "=", "<>": "<>", "<": ">", ">": "<", "<=": ">=", ">=": "<="}
_NEGATORS: Final = {"=": "<>", "<>": "=", "<": ">=", ">=": "<", ">": "<=", "<=": ">"}
_STRATEGIES: Final = ("<", "<=", "=", ">=", ">")


def routines() -> Iterator[tuple[int, Signature]]:
    """The functions, aggregates and window functions with their OIDs."""
    return ((oid, one) for oid, one in REGISTRY.signatures.items() if one.kind is not RoutineKind.OPERATOR)


def _operator_oids() -> dict[tuple[str, ...], int]:
    found = REGISTRY.signatures.items()
    return {(one.name, *one.args): oid for oid, one in found if one.kind is RoutineKind.OPERATOR}


def _procedures(source: CatalogSource) -> Rows:
    for oid, one in routines():
        args = list(map(built_in_type_oid, one.args))
        yield row(
            oid=oid, proname=one.name, pronamespace=_PG_CATALOG, proowner=OWNER, prolang=_INTERNAL, procost=1.0,
            prorows=1000.0 * one.returns_set, provariadic=args[-1] if one.variadic else 0, prosupport="-",
            prokind=one.kind.value, proisstrict=one.strict, proretset=one.returns_set, provolatile=one.volatility,
            proparallel="u" if one.volatility == "v" else "s", pronargs=len(args),
            prorettype=built_in_type_oid(one.result), proargtypes=array(args), prosrc=one.name,
        )  # fmt: skip


def _aggregates(source: CatalogSource) -> Rows:
    for oid, one in routines():
        if one.kind is RoutineKind.AGGREGATE:
            is_ordered = one.direct_args > 0 or one.name == "mode"
            yield row(
                aggfnoid=oid, aggkind="o" if is_ordered else "n", aggnumdirectargs=one.direct_args, aggfinalmodify="r",
                aggmfinalmodify="r", aggtranstype=built_in_type_oid("internal"),
            )  # fmt: skip


def _operators(source: CatalogSource) -> Rows:
    known = _operator_oids()
    for oid in known.values():
        one = REGISTRY.signatures[oid]
        *left, right = map(built_in_type_oid, one.args)
        yield row(
            oid=oid, oprname=one.name, oprnamespace=_PG_CATALOG, oprowner=OWNER, oprkind="b" if left else "l",
            oprcanhash=one.name == "=", oprleft=left[0] if left else 0, oprright=right,
            oprresult=built_in_type_oid(one.result),
            oprcom=known.get((_COMMUTATORS.get(one.name, ""), *one.args[::-1]), 0),
            oprnegate=known.get((_NEGATORS[one.name], *one.args), 0) if one.name in COMPARISONS else 0,
        )  # fmt: skip


def _index_operators(source: CatalogSource) -> Rows:
    known = _operator_oids()
    served = [(t, n, known.get((name, t.name, t.name))) for t in ORDERED_TYPES for n, name in enumerate(_STRATEGIES, 1)]
    for oid, (t, strategy, operator) in enumerate(served, _FIRST_OID):
        if operator is not None:
            yield oid, operator_class_oid(t), t.oid, t.oid, strategy, "s", operator, oids.BTREE, 0


def _casts(source: CatalogSource) -> Rows:
    for oid, cast in enumerate(REGISTRY.casts.values(), _FIRST_OID):
        is_relabeling = cast.template == "{0}" and not cast.source.is_numeric and cast.source.name != "name"
        types = oids.type_oid(cast.source), oids.type_oid(cast.target)
        yield oid, *types, 0, cast.context.value, "b" if is_relabeling else "f"


def _standard_routines(source: CatalogSource) -> Rows:
    database = source.database_name(source.names.path.database)
    for oid, one in routines():
        result = TYPES.by_name[one.result.removesuffix("[]")].short_name
        is_array = one.result.endswith("[]")
        yield (
            *(database, "pg_catalog", f"{one.name}_{oid}", database, "pg_catalog", one.name),
            *("FUNCTION" if one.kind is RoutineKind.FUNCTION else None, "ARRAY" if is_array else one.result),
            *("pg_catalog", "_" * is_array + result, "EXTERNAL", one.name, "INTERNAL"),
            *("YES" if one.volatility == "i" else "NO", "INVOKER"),
        )


def _languages(source: CatalogSource) -> Rows:
    for oid, name in ((_INTERNAL, "internal"), (13, "c"), (14, "sql"), (13563, "plpgsql")):
        yield oid, name, OWNER, name == "plpgsql", name.endswith("sql"), 0, 0, 0, None


RELATIONS: Final = {
    "pg_proc": SystemView(
        "oid:o proname:n pronamespace:o proowner:o prolang:o procost:f prorows:f provariadic:o prosupport:p prokind:c "
        "prosecdef:b proleakproof:b proisstrict:b proretset:b provolatile:c proparallel:c pronargs:s "
        "pronargdefaults:s prorettype:o proargtypes:V proallargtypes:O proargmodes:T proargnames:T proargdefaults "
        "protrftypes:O prosrc probin prosqlbody proconfig:T proacl:T",
        _procedures,
    ),
    "pg_aggregate": SystemView(
        "aggfnoid:o aggkind:c aggnumdirectargs:s aggtransfn:p aggfinalfn:p aggcombinefn:p aggserialfn:p "
        "aggdeserialfn:p aggmtransfn:p aggminvtransfn:p aggmfinalfn:p aggfinalextra:b aggmfinalextra:b "
        "aggfinalmodify:c aggmfinalmodify:c aggsortop:o aggtranstype:o aggtransspace:i aggmtranstype:o "
        "aggmtransspace:i agginitval aggminitval",
        _aggregates,
    ),
    "pg_operator": SystemView(
        "oid:o oprname:n oprnamespace:o oprowner:o oprkind:c oprcanmerge:b oprcanhash:b oprleft:o oprright:o "
        "oprresult:o oprcom:o oprnegate:o oprcode:p oprrest:p oprjoin:p",
        _operators,
    ),
    "pg_amop": SystemView(
        "oid:o amopfamily:o amoplefttype:o amoprighttype:o amopstrategy:s amoppurpose:c amopopr:o amopmethod:o "
        "amopsortfamily:o",
        _index_operators,
    ),
    "pg_cast": SystemView("oid:o castsource:o casttarget:o castfunc:o castcontext:c castmethod:c", _casts),
    "pg_language": SystemView(
        "oid:o lanname:n lanowner:o lanispl:b lanpltrusted:b lanplcallfoid:o laninline:o lanvalidator:o lanacl:T",
        _languages,
    ),
    "pg_extension": SystemView(
        "oid:o extname:n extowner:o extnamespace:o extrelocatable:b extversion extconfig:O extcondition:T",
        lambda _: [(13559, "plpgsql", OWNER, _PG_CATALOG, False, "1.0", None, None)],
    ),
    "pg_available_extensions": SystemView(
        "name:n default_version installed_version comment",
        lambda _: [(name, version, version, comment) for name, version, comment in EXTENSIONS],
    ),
    "pg_available_extension_versions": SystemView(
        "name:n version installed:b superuser:b trusted:b relocatable:b schema:n requires:N comment",
        lambda _: [
            (name, version, True, True, True, False, "pg_catalog", None, text) for name, version, text in EXTENSIONS
        ],
    ),
}
STANDARD_ROUTINES: Final = SystemView(
    "specific_catalog specific_schema specific_name routine_catalog routine_schema routine_name routine_type data_type "
    "type_udt_schema type_udt_name routine_body routine_definition external_language is_deterministic security_type",
    _standard_routines,
)
"""``information_schema.routines``."""
