"""Changes the options and the column defaults of views."""

from exdbsql.schema import sqlstate
from exdbsql.schema.errors import ProgrammingError
from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.expressions import referenced_types
from exdbsql.schema.model.references import referenced_relations
from exdbsql.schema.structures.copies import replace


def set_view_options(dictionary: Dictionary, statement: ddl.SetViewOptions) -> Dictionary:
    """The dictionary after ALTER VIEW ... SET, RESET or ALTER COLUMN."""
    name, access = statement.name, dictionary.access
    if (view := dictionary.views.get(name)) is None:
        if name in dictionary.relation_names():
            raise ProgrammingError(f'"{name}" is not a view', sqlstate=sqlstate.WRONG_OBJECT_TYPE)
        if statement.if_exists:
            return dictionary
        raise ProgrammingError(f'relation "{name}" does not exist', sqlstate=sqlstate.UNDEFINED_TABLE)
    options = access.view_options - {(name, option) for option in statement.options}
    options |= {(name, option) for option, on in statement.options.items() if on}
    defaults = dict((*view.defaults, *statement.defaults))
    made = replace(
        view,
        check_option=view.check_option if statement.check_option is None else statement.check_option,
        defaults=tuple(sorted((column, text) for column, text in defaults.items() if text is not None)),
    )
    views = dictionary.views if made == view else dictionary.views.set(name, made)
    return dictionary.changed(views=views, access=replace(access, view_options=options))


def without_dangling_defaults(before: Dictionary, made: Dictionary, statement: ddl.DdlStatement) -> Dictionary:
    """`made` without the defaults of views that use a dropped sequence or type. Raises 2BP01 without CASCADE."""
    for kind, word, referenced in (("sequence", "name", referenced_relations), ("type", "type", referenced_types)):
        current = getattr(made, f"{kind}s")
        gone = [name for name in getattr(before, f"{kind}s").changed_keys(current) if name not in current]
        users = [(name, view) for name in sorted(gone) for view in sorted(made.references.keys((word, name), "views"))]
        for name, view in users:
            for column in [column for column, text in made.views[view].defaults if name in referenced(text)]:
                if not any(getattr(one, "cascade", False) for one in getattr(statement, "actions", (statement,))):
                    raise ProgrammingError(
                        f"cannot drop {kind} {name} because other objects depend on it",
                        sqlstate=sqlstate.DEPENDENT_OBJECTS_STILL_EXIST,
                        detail=f"default value for column {column} of view {view} depends on {kind} {name}",
                    )
                made = set_view_options(made, ddl.SetViewOptions(view, {}, defaults=((column, None),)))
    return made
