"""Changes the options and the column defaults of views."""

from exdbsql.schema.model import ddl_statements as ddl
from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.object_errors import undefined_relation, wrong_kind
from exdbsql.schema.structures.copies import replace


def set_view_options(dictionary: Dictionary, statement: ddl.SetViewOptions) -> Dictionary:
    """The dictionary after ALTER VIEW ... SET, RESET or ALTER COLUMN."""
    name, access = statement.name, dictionary.access
    if (view := dictionary.views.get(name)) is None:
        if name in dictionary.relation_names():
            raise wrong_kind(name, "a view")
        if statement.if_exists:
            return dictionary
        raise undefined_relation(name)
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
