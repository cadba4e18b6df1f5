"""The immutable definition of each kind of object, such as a table, a routine or a role. None knows its dictionary."""
