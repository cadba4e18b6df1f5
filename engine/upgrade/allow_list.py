"""What a node of feature level 1 understands in DDL. The lists are frozen: a replay rejects whatever they lack.

A class is listed with its optional fields, and every statement has a `role`. Any other optional field must have its
default value.
"""

import re
from dataclasses import MISSING, fields
from functools import cache
from importlib.resources import files
from typing import Any, Final

from exdbsql.engine.query.functions.signatures import Function, Poly
from exdbsql.schema.files.loads import cached_load


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


def _classes(text: str) -> dict[str, frozenset[str]]:
    return {name: frozenset(["role", *names.split(",")]) for name, names in re.findall(r"(\w+)(?:\((.*?)\))?", text)}


DDL: Final = _classes("""
Access(roles,objects,defaults,next_role_id,view_options) AccessChange(database)
AddColumn(constraints,if_not_exists,sequence) AddConstraint(primary,include) AddIdentity
AddLabel(if_not_exists,neighbour,before) AlterDatabase(setting,value,new_name) AlterDefaults AlterDomain
AlterIndex(if_exists) AlterMaterializedView(if_exists,is_populated) AlterSchema AlterSequence(if_exists,new_name)
AlterTable(if_exists) AlterType AlterView(if_exists) Check(is_valid)
Column(not_null,default,generated,identity,domain,collation) CommentOn ConfigureRole CreateDomain
CreateDatabase(owner,ignored)
CreateIndex(if_not_exists,concurrently) CreateMaterializedView(if_not_exists,sequences)
CreateSchema(owner,if_not_exists) CreateSequence(if_not_exists,is_temporary) CreateTable(if_not_exists,sequences)
CreateTableLike(if_not_exists,sequences,clauses,elements,head,tail) CreateType CreateView(or_replace,options)
DefineRole(memberships) DropColumn(if_exists,cascade) DropConstraint(if_exists,cascade) DropDatabase(if_exists,force)
DropDomain(if_exists,cascade) DropIdentity(if_exists) DropIndex(if_exists,cascade)
DropMaterializedView(if_exists,cascade) DropOwned DropRoles DropSchema(if_exists,cascade)
DropSequence(if_exists,cascade) DropTable(if_exists,cascade) DropType(if_exists,cascade) DropView(if_exists,cascade)
ForeignKey(parent_columns,on_delete,on_update,on_delete_columns,match_full,deferrable,initially_deferred,is_valid)
GrantPrivileges(option,revoke,cascade,columns,schemas) GrantRoles(admin,revoke)
IndexColumn(descending,expression,nulls_swapped,operator_class,inert_collation)
IndexDef(unique,where,include,nulls_not_distinct)
NoEffect(relation) ReassignOwned RenameColumn RenameConstraint RenameLabel RenameRole RenameTable RenameType SetDefault
SetIdentity SetNotNull SetOwner(if_exists) SetSchema(if_exists) SetType(using,domain,collation)
SetViewOptions(if_exists,tag) StorageSetting(column,index)
Table(primary_key,uniques,checks,foreign_keys,on_commit,query,is_populated)
UniqueKey(deferrable,initially_deferred,nulls_not_distinct,is_primary) ValidateConstraint View(columns,is_temporary)
""")
"""Statements, the actions of ALTER, and the definitions that they hold."""

NODES: Final = _classes("""
Alias Array ArrayQuery Between BitString Boolean
Call(schema,is_sql_form,is_star,is_distinct,is_variadic,is_within_group,order,filter,over) Case Cast(is_literal)
Collate ColumnDefinition(type) ColumnRef CommonTable Default DerivedTable Exists Field Frame FrameBound FunctionTable
GroupingSet InList InQuery Index Into IsDistinct(is_symbol) IsJson IsNull IsTruth
Join(on,using,is_natural,is_parenthesized,end)
Like Logical NamedArgument NamedWindow Not Null Number Operator(in_catalog,name) Parameter Prefix(name)
Quantified(in_catalog,name) Row
Select(with_,order,limit,offset,with_ties,targets,is_distinct,distinct_on,into,from_,where,group,is_group_distinct,having,windows)
SetOperation(with_,order,limit,offset,with_ties) SortKey Star String Subquery Subscript TableFunction TableRef(only)
Target TypeName ValueKeyword(precision) Values(with_,order,limit,offset,with_ties,rows) When
Window(partition,order,frame,is_reference) With
""")
"""The nodes of queries and expressions."""

TYPES: Final = frozenset(
    {
        *('"char"', "bigint", "boolean", "bytea", "character", "character varying"),
        *("cidr", "date", "double precision", "inet", "int2vector", "integer"),
        *("interval", "json", "jsonb", "name", "numeric", "oid"),
        *("oidvector", "real", "regclass", "regnamespace", "regproc", "regprocedure"),
        *("regrole", "regtype", "smallint", "text", "time without time zone"),
        *("timestamp with time zone", "timestamp without time zone", "unknown", "uuid", "void"),
    }
)
"""The types of values, apart from arrays, enums and domains."""

EXPRESSION_ONLY_TYPES: Final = _words("name oid")
"""Columns cannot have them."""

SPECIAL_FUNCTIONS: Final = _words("""
any_value array_agg avg bit_and bit_or bit_xor bool_and bool_or ceiling char_length character_length coalesce concat
concat_ws corr count covar_pop covar_samp cume_dist date dense_rank enum_first enum_last enum_range every first_value
gen_random_uuid greatest grouping json_agg json_object_agg json_populate_record json_populate_recordset json_to_record
json_to_recordset jsonb_agg jsonb_object_agg jsonb_populate_record jsonb_populate_recordset jsonb_to_record
jsonb_to_recordset lag last_value lead least max min mode now nth_value ntile nullif num_nonnulls num_nulls
percent_rank percentile_cont percentile_disc pg_typeof position pow rank regr_avgx regr_avgy regr_count regr_intercept
regr_r2 regr_slope regr_sxx regr_sxy regr_syy row_number statement_timestamp stddev stddev_pop stddev_samp string_agg
substr sum transaction_timestamp trim var_pop var_samp variance
""")
"""Aggregates, window functions and the functions that the binder compiles by rule."""


@cached_load
def signatures() -> frozenset[str]:
    """The `signature` of each other function and operator."""
    return frozenset(files(__package__).joinpath("level_1", "functions.txt").read_text(encoding="utf-8").splitlines())


@cache
def function_names() -> frozenset[str]:
    """The names of all functions."""
    return SPECIAL_FUNCTIONS | {one.partition("(")[0] for one in signatures()}


def signature(function: Function) -> str:
    """An overload as ``name(type, type)``."""
    return (
        f"{function.name}({', '.join(kind.value if isinstance(kind, Poly) else str(kind) for kind in function.args)})"
    )


def unknown_part(value: Any, classes: dict[str, frozenset[str]]) -> str | None:
    """The class of a dataclass, or one of its fields, if level 1 lacks it."""
    name = type(value).__name__
    if name not in classes:
        return name
    for field in fields(value):
        if field.compare and field.name not in classes[name]:
            default = field.default if field.default_factory is MISSING else field.default_factory()
            if default is not MISSING and getattr(value, field.name) != default:
                return f"{name}.{field.name}"
    return None
