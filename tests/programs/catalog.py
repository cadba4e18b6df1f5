"""The definitions that a program has made so far. PostgreSQL's catalogs provide them, so there is no model to keep."""

from dataclasses import dataclass

RELATIONS = """
SELECT c.oid::regclass::text, CASE relname WHEN 'stock' THEN 'd' ELSE c.relkind::text END, relpersistence = 't',
       (SELECT inhparent::regclass::text FROM pg_inherits WHERE inhrelid = c.oid),
       (SELECT partstrat::text FROM pg_partitioned_table WHERE partrelid = c.oid),
       pg_get_expr(c.relpartbound, c.oid),
       (SELECT json_agg(json_build_array(
            quote_ident(attname), format_type(atttypid, atttypmod), attnotnull, attgenerated <> '', attidentity <> '',
            EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisunique AND attnum = ANY (indkey)),
            EXISTS (SELECT FROM pg_partitioned_table WHERE partrelid = c.oid AND attnum = ANY (partattrs)),
            (SELECT ARRAY[confrelid::regclass::text, (SELECT quote_ident(attname) FROM pg_attribute
                                                     WHERE attrelid = confrelid AND attnum = confkey[1])]
             FROM pg_constraint WHERE conrelid = c.oid AND contype = 'f' AND conkey[1] = a.attnum ORDER BY oid LIMIT 1)
        ) ORDER BY attnum) FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)
FROM pg_class c
WHERE c.oid >= 16384 AND relkind IN ('r', 'p', 'v', 'm') AND NOT pg_is_other_temp_schema(relnamespace)
  AND relname <> 'audit'  -- Only triggers change it.
ORDER BY c.oid
"""


@dataclass
class Column:
    name: str
    type: str
    is_required: bool = False
    is_generated: bool = False
    is_identity: bool = False
    is_unique: bool = False
    is_partition_key: bool = False
    references: list | None = None
    """The table and the column."""

    def __str__(self):
        return self.name


@dataclass
class Relation:
    name: str
    kind: str
    """As in pg_class.relkind, or `d` for the DISTRIBUTED table."""
    is_temporary: bool
    parent: str | None
    strategy: str | None
    bound: str | None
    columns: list[Column]

    def __str__(self):
        return self.name

    @property
    def writable(self):
        return [column for column in self.columns if not column.is_generated]


def relations(session):
    rows = session.connection.execute(RELATIONS, prepare=True).fetchall()
    return [Relation(*facts, [Column(*column) for column in columns]) for *facts, columns in rows if columns]
