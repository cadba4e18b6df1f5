"""Prints routines and triggers as DDL with stored names. Each function returns statements without semicolons."""

from collections.abc import Iterator
from itertools import count

from exdbsql.schema.lexer.identifiers import quote_name, quote_names, quote_setting, quote_text
from exdbsql.schema.lexer.stored_names import SEPARATOR
from exdbsql.schema.model.objects.routines import Aggregation, Argument, Operation, Routine
from exdbsql.schema.model.objects.table import Table
from exdbsql.schema.model.objects.triggers import Trigger


def quoted_body(text: str) -> str:
    """A string constant that survives a change of line endings and the replacement of stored names."""
    if "\r" in text or SEPARATOR in text:
        return "E" + quote_text(text.replace("\\", "\\\\").replace("\r", "\\r").replace(SEPARATOR, "\\001"))
    tags = (f"${'_' * length}$" for length in count())
    tag = next(tag for tag in tags if (text + tag).index(tag) == len(text))
    return f"{tag}{text}{tag}"


def routine_name_sql(routine: Routine) -> str:
    """The kind, the name and the input types, as ALTER and COMMENT take them."""
    types = ", ".join(f"IN {one.type}" if routine.kind == "procedure" else one.type for one in routine.inputs)
    types = "NONE, " * (routine.kind == "operator" and len(routine.inputs) == 1) + types
    return f"{routine.kind.upper()} {quote_name(routine.name)}({types or '*' * (routine.kind == 'aggregate')})"


def _argument(one: Argument) -> str:
    mode = "" if one.mode in ("in", "table") else f"{one.mode.upper()} "
    name = f"{quote_name(one.name)} " if one.name else ""
    return f"{mode}{name}{one.type}" + ("" if one.default is None else f" DEFAULT {one.default}")


def create_routine_sql(routine: Routine, *, or_replace: bool = False) -> str:
    """CREATE FUNCTION, PROCEDURE, AGGREGATE or OPERATOR."""
    arguments = ", ".join(_argument(one) for one in routine.arguments if one.mode != "table")
    head = f"CREATE {'OR REPLACE ' * or_replace}{routine.kind.upper()} {quote_name(routine.name)}"
    if routine.operation is not None:
        return f"{head} ({', '.join(_operator_options(routine, routine.operation))})"
    if routine.aggregation is not None:
        return f"{head}({arguments or '*'}) ({', '.join(_aggregate_options(routine, routine.aggregation))})"
    if columns := ", ".join(_argument(one) for one in routine.arguments if one.mode == "table"):
        result = f" RETURNS TABLE ({columns})"
    else:
        result = f" RETURNS {'SETOF ' * routine.returns_set}{routine.result}" * (routine.kind == "function")
    body = {
        "string": f"AS {quoted_body(routine.body)}",
        "return": f"RETURN {routine.body}",
        "atomic": f"BEGIN ATOMIC {routine.body}{'; ' * bool(routine.body)}END",
    }[routine.body_form]
    return f"{head}({arguments}){result}\n    {' '.join(_options(routine))}\n    {body}"


def _options(routine: Routine) -> Iterator[str]:
    clauses = {
        f"LANGUAGE {routine.language}": True,
        routine.volatility.upper(): routine.volatility != "volatile",
        "STRICT": routine.is_strict,
        "SECURITY DEFINER": routine.is_security_definer,
        "LEAKPROOF": routine.is_leakproof,
        f"PARALLEL {routine.parallel.upper()}": routine.parallel != "unsafe",
        f"COST {routine.cost!r}": routine.cost != 100,
        f"ROWS {routine.rows!r}": routine.rows not in (0, 1000),
    }
    yield from filter(clauses.get, clauses)
    for name, value in routine.settings:
        yield f"SET {'.'.join(map(quote_name, name.split('.')))} TO {quote_setting(name, value)}"


def _aggregate_options(routine: Routine, options: Aggregation) -> Iterator[str]:
    values = {
        "SFUNC": routine.support_sql("transition"),
        "STYPE": options.state_type,
        "SSPACE": options.state_size,
        "INITCOND": options.initial is not None and quote_text(options.initial),
        "FINALFUNC": routine.support_sql("final"),
        "FINALFUNC_EXTRA": options.final_extra,
        "FINALFUNC_MODIFY": options.final_modify != "read_only" and options.final_modify,
        "COMBINEFUNC": routine.support_sql("combine"),
        "PARALLEL": routine.parallel != "unsafe" and routine.parallel,
    }
    return (f"{name} = {value}" for name, value in values.items() if value)


def _operator_options(routine: Routine, options: Operation) -> Iterator[str]:
    values = {
        "FUNCTION": routine.support_sql("function"),
        "LEFTARG": len(routine.arguments) == 2 and routine.arguments[0].type,
        "RIGHTARG": routine.arguments[-1].type,
        **{
            name.upper(): getattr(options, name)
            for name in ("commutator", "negator", "restrict", "join", "hashes", "merges")
        },
    }
    return (name if value is True else f"{name} = {value}" for name, value in values.items() if value)


def routine_comment_sql(routine: Routine) -> list[str]:
    """COMMENT, if the routine has one."""
    return [
        f"COMMENT ON {routine_name_sql(routine)} IS {quoted_body(text)}" for text in filter(None, [routine.comment])
    ]


def trigger_sql(trigger: Trigger, *, only: bool = False) -> Iterator[str]:
    """CREATE TRIGGER, and the statements for its state and its comment. `only` spares the partitions."""
    name, relation = quote_name(trigger.name), quote_name(trigger.relation)
    of_columns = f" OF {quote_names(trigger.columns)}" * bool(trigger.columns)
    events = " OR ".join(event + of_columns * (event == "UPDATE") for event in trigger.events)
    tables = {"OLD": trigger.old_table, "NEW": trigger.new_table}
    referencing = " ".join(f"{side} TABLE AS {quote_name(table)}" for side, table in tables.items() if table)
    parts = (
        f"CREATE {'CONSTRAINT ' * trigger.is_constraint}TRIGGER {name} {trigger.timing} {events} ON {relation}",
        "DEFERRABLE" * trigger.is_deferrable,
        "INITIALLY DEFERRED" * trigger.is_initially_deferred,
        referencing and f"REFERENCING {referencing}",
        f"FOR EACH {'ROW' if trigger.for_each_row else 'STATEMENT'}",
        trigger.condition and f"WHEN ({trigger.condition})",
        f"EXECUTE FUNCTION {quote_name(trigger.function)}({', '.join(map(quoted_body, trigger.arguments))})",
    )
    yield " ".join(filter(None, parts))
    if trigger.firing != "origin":
        verb = "DISABLE" if trigger.firing == "disabled" else f"ENABLE {trigger.firing.upper()}"
        yield f"ALTER TABLE {'ONLY ' * only}{relation} {verb} TRIGGER {name}"
    if trigger.comment is not None:
        yield f"COMMENT ON TRIGGER {name} ON {relation} IS {quoted_body(trigger.comment)}"


def unenforced_references_sql(table: Table) -> list[str]:
    """DISABLE TRIGGER ALL, if it is in force. It must precede the table's triggers."""
    only = "ONLY " * (table.partition_key is not None)
    return [f"ALTER TABLE {only}{quote_name(table.name)} DISABLE TRIGGER ALL"] * (not table.enforces_references)
