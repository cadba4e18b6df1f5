"""Builds the catalogs of functions, operators, casts and languages from the registry and the dictionary."""

from collections.abc import Iterator
from typing import Final

from exdbsql.engine.query.catalog import oids, roles
from exdbsql.engine.query.catalog.index_methods import ordered_types
from exdbsql.engine.query.catalog.oids import LANGUAGES, OWNER
from exdbsql.engine.query.catalog.procedures import Procedure, Procedures
from exdbsql.engine.query.catalog.source import CatalogSource, Rows, array, row
from exdbsql.engine.query.functions.described import COMPARISONS
from exdbsql.engine.query.functions.registry import REGISTRY, RoutineKind, Signature
from exdbsql.schema.lexer.stored_names import bare_name, schema_of
from exdbsql.schema.model.entries.oids import built_in_type_oid
from exdbsql.schema.model.objects.access import language_key
from exdbsql.schema.model.objects.routines import Routine

_MODES: Final = {"in": "i", "out": "o", "inout": "b", "variadic": "v", "table": "t"}
_MODIFICATIONS: Final = {"read_only": "r", "shareable": "s", "read_write": "w"}
_ELEMENTS: Final = {"anyarray": "anyelement", "anycompatiblearray": "anycompatible"}
_FIRST_OID: Final = 10000
"""For the rows of pg_amop, to which nothing refers."""
_COMMUTATORS: Final = {"=": "=", "<>": "<>", "<": ">", ">": "<", "<=": ">=", ">=": "<="}
_NEGATORS: Final = {"=": "<>", "<>": "=", "<": ">=", ">=": "<", ">": "<=", "<=": ">"}
_STRATEGIES: Final = ("<", "<=", "=", ">=", ">")


def _signatures(source: CatalogSource, kind: RoutineKind) -> Iterator[tuple[str, int, Signature]]:
    for schema, entries in source.entries:
        yield from ((schema, oid, one) for oid, one in entries.signatures.items() if one.kind is kind)


def _operator_oids(source: CatalogSource) -> dict[tuple[str, ...], int]:
    return {(one.name, *one.args): oid for _, oid, one in _signatures(source, RoutineKind.OPERATOR)}


def pg_proc(source: CatalogSource) -> Rows:
    """The rows of ``pg_proc``."""
    procedures, guarded = Procedures(source), source.dictionary.guarded_built_ins
    for one in procedures.by_oid.values():
        routine, inputs = one.routine, procedures.input_oids(one)
        modes, names = [_MODES[a.mode] for a in routine.arguments], [a.name for a in routine.arguments]
        has_modes = one.key is not None and any(mode != "i" for mode in modes)
        defaults = [argument.default for argument in routine.arguments if argument.default]
        yield row(
            oid=one.oid, proname=one.name, pronamespace=source.namespace_oid(one.schema),
            proowner=roles.owner_id(source.access, one.key) if one.key else OWNER, prolang=LANGUAGES[one.language][0],
            procost=1.0 if one.kind == "a" else routine.cost, prorows=routine.rows,
            provariadic=_element_oid(source, one, inputs[-1]) if "v" in modes else 0, prokind=one.kind,
            prosecdef=routine.is_security_definer, proleakproof=routine.is_leakproof, proisstrict=routine.is_strict,
            proretset=routine.returns_set, provolatile="i" if one.kind == "a" else routine.volatility[0],
            proparallel=routine.parallel[0], pronargs=len(inputs), pronargdefaults=len(defaults),
            prorettype=procedures.type_oid(one, routine.result), proargtypes=array(inputs),
            proallargtypes=array(procedures.type_oid(one, a.type) for a in routine.arguments) if has_modes else None,
            proargmodes=array(modes) if has_modes else None, proargnames=array(names) if any(names) else None,
            proargdefaults=", ".join(defaults) or None, prosrc=one.source_text,
            prosqlbody=None if routine.body_form == "string" else routine.body,
            proconfig=array(map("=".join, one.settings)) or None,
            proacl=roles.acl_items(source.access, procedures.acl_key(one)) if one.key or one.name in guarded else None,
        )  # fmt: skip


def _element_oid(source: CatalogSource, one: Procedure, variadic: int) -> int:
    """The type of each value of a VARIADIC argument."""
    if one.key is None:
        return variadic
    t = source.routine_type(one.routine.inputs[-1].type)
    return source.oid_of.type(t.element) if t.element else built_in_type_oid(_ELEMENTS.get(t.name, t.name))


def pg_aggregate(source: CatalogSource) -> Rows:
    """The rows of ``pg_aggregate``."""
    common = row(aggkind="n", aggfinalmodify="r", aggmfinalmodify="r")
    for _, oid, one in _signatures(source, RoutineKind.AGGREGATE):
        yield common | row(
            aggfnoid=oid, aggkind="o" if one.direct_args or one.name == "mode" else "n",
            aggnumdirectargs=one.direct_args, aggtranstype=built_in_type_oid("internal"),
        )  # fmt: skip
    procedures = Procedures(source)
    for own in procedures.own:
        if (options := own.routine.aggregation) is not None:
            functions = (procedures.support_function(own.routine, role) for role in ("transition", "final", "combine"))
            step, final, combine = (f.oid if f else 0 for f in functions)
            yield common | row(
                aggfnoid=own.oid, aggtransfn=step, aggfinalfn=final, aggfinalextra=options.final_extra,
                aggtranstype=procedures.type_oid(own, options.state_type), agginitval=options.initial,
                aggcombinefn=combine, aggfinalmodify=_MODIFICATIONS[options.final_modify], aggtransspace=options.state_size,
            )  # fmt: skip


def _linked(source: CatalogSource, operator: Routine, link: str) -> int:
    """The commutator or the negator, preferably of the same schema. Either operator may name the other."""
    operands = operator.arguments[:: -1 if link == "commutator" else 1]
    for other in sorted(source.whole.operators, key=lambda one: schema_of(one.name) != schema_of(operator.name)):
        pairs = (operator, other), (other, operator)
        if other.arguments == operands and any(getattr(a.operation, link) == bare_name(b.name) for a, b in pairs):
            return source.oid_of.routine(other)
    return 0


def _user_operators(source: CatalogSource) -> Rows:
    """One row for each user-defined operator."""
    for one in source.operators:
        assert one.operation is not None
        operands = [source.oid_of.type(source.routine_type(operand.type)) for operand in one.arguments]
        (*left, right), options = operands, one.operation
        function = Procedures(source).support_function(one, "function")
        yield row(
            oid=source.oid_of.routine(one), oprname=bare_name(one.name), oprnamespace=source.namespace(one.name),
            oprowner=roles.owner_id(source.access, one.key), oprkind="b" if left else "l", oprcanmerge=options.merges,
            oprcanhash=options.hashes, oprleft=left[0] if left else 0, oprright=right,
            oprresult=source.oid_of.type(source.routine_type(one.result)),
            oprcom=_linked(source, one, "commutator"), oprnegate=_linked(source, one, "negator"),
            oprcode=function.oid if function else 0,
            oprrest=options.restrict or "-", oprjoin=options.join or "-",
        )  # fmt: skip


def pg_operator(source: CatalogSource) -> Rows:
    """The rows of ``pg_operator``."""
    yield from _user_operators(source)
    known = _operator_oids(source)
    for schema, oid, one in _signatures(source, RoutineKind.OPERATOR):
        *left, right = map(built_in_type_oid, one.args)
        yield row(
            oid=oid, oprname=one.name, oprnamespace=source.namespace_oid(schema), oprowner=OWNER,
            oprkind="b" if left else "l", oprcanhash=one.name == "=", oprleft=left[0] if left else 0, oprright=right,
            oprresult=built_in_type_oid(one.result),
            oprcom=known.get((_COMMUTATORS.get(one.name, ""), *one.args[::-1]), 0),
            oprnegate=known.get((_NEGATORS[one.name], *one.args), 0) if one.name in COMPARISONS else 0,
        )  # fmt: skip


def pg_amop(source: CatalogSource) -> Rows:
    """The rows of ``pg_amop``."""
    known, ordered = _operator_oids(source), ordered_types(source)
    served = [(t, n, known.get((name, t.name, t.name))) for t in ordered for n, name in enumerate(_STRATEGIES, 1)]
    for oid, (t, strategy, operator) in enumerate(served, _FIRST_OID):
        if operator is not None:
            yield oid, oids.operator_class_oid(t), t.oid, t.oid, strategy, "s", operator, oids.BTREE, 0


def pg_cast(source: CatalogSource) -> Rows:
    """The rows of ``pg_cast``."""
    for oid, cast in (one for _, entries in source.entries for one in entries.numbered_casts):
        is_relabeling = cast.template == "{0}" and not cast.source.is_numeric and cast.source.name != "name"
        types = source.oid_of.type(cast.source), source.oid_of.type(cast.target)
        yield oid, *types, 0, cast.context.value, "b" if is_relabeling else "f"


def pg_language(source: CatalogSource) -> Rows:
    """The rows of ``pg_language``."""
    functions = {one.name: oid for oid, one in REGISTRY.signatures.items()}
    for name, (oid, _) in LANGUAGES.items():
        handlers = (functions.get(f"{name}_{role}", 0) for role in ("call_handler", "inline_handler", "validator"))
        acl = roles.acl_items(source.access, language_key(source.names.path.database, name))
        yield oid, name, OWNER, name == "plpgsql", name.endswith("sql"), *handlers, acl
