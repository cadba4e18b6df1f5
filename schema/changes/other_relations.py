"""ALTER TABLE on a sequence, an index or a view, and ALTER INDEX on other relations, which PostgreSQL allows."""

from exdbsql.schema.model.dictionary import Dictionary
from exdbsql.schema.model.objects.sequences import SequenceOptions
from exdbsql.schema.model.statements import ddl_statements as ddl
from exdbsql.schema.model.statements.ddl_actions import RenameColumn, RenameTable, SetDefault, StorageSetting


def for_actual_kind(dictionary: Dictionary, statement: ddl.DdlStatement) -> ddl.DdlStatement:
    """The equivalent statement for the kind of relation that `statement` names, or `statement` itself."""
    if type(statement) is ddl.AlterIndex:
        if statement.options or dictionary.kind_of_relation(statement.name) in ("INDEX", "CONSTRAINT"):
            return statement
        return _rename(dictionary, statement.name, statement.new_name, statement.role)
    if type(statement) is not ddl.AlterTable or statement.name in dictionary.tables:
        return statement
    name, first = statement.name, statement.actions[0]
    if name not in dictionary.relation_names():
        return statement
    if isinstance(first, RenameTable):
        return _rename(dictionary, name, first.name, statement.role)
    if isinstance(first, RenameColumn) and name in dictionary.views:
        return ddl.AlterView(name, name, column=(first.name, first.new_name), role=statement.role)
    defaults = tuple((one.name, one.default) for one in statement.actions if isinstance(one, SetDefault))
    if name in dictionary.views and len(defaults) == len(statement.actions):
        return ddl.SetViewOptions(name, {}, defaults=defaults, role=statement.role)
    if name not in dictionary.views and all(action == StorageSetting() for action in statement.actions):
        return ddl.NoEffect("ALTER TABLE", name, role=statement.role)
    return statement


def _rename(dictionary: Dictionary, name: str, new_name: str, role: str) -> ddl.DdlStatement:
    match dictionary.kind_of_relation(name):
        case "TABLE":
            return ddl.AlterTable(name, (RenameTable(new_name),), role=role)
        case "SEQUENCE":
            return ddl.AlterSequence(name, SequenceOptions(), new_name=new_name, role=role)
        case "VIEW":
            return ddl.AlterView(name, new_name, role=role)
    return ddl.AlterIndex(name, new_name, role=role)
