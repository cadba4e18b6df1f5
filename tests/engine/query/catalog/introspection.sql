-- How tools ask about the table "item". {item} stands for its OID.
-- Columns, keys and sequences in the manner of Rails
SELECT a.attname, format_type(a.atttypid, a.atttypmod), pg_get_expr(d.adbin, d.adrelid), c.collname,
  col_description(a.attrelid, a.attnum)
FROM pg_attribute a LEFT JOIN pg_attrdef d ON a.attrelid = d.adrelid AND a.attnum = d.adnum
  LEFT JOIN pg_type t ON a.atttypid = t.oid
  LEFT JOIN pg_collation c ON a.attcollation = c.oid AND a.attcollation <> t.typcollation
WHERE a.attrelid = '"item"'::regclass AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum;
SELECT a.attname FROM (SELECT indrelid, indkey, generate_subscripts(indkey, 1) idx FROM pg_index
  WHERE indrelid = 'item'::regclass AND indisprimary) i
  JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[i.idx] ORDER BY i.idx;
SELECT DISTINCT i.relname, pg_get_indexdef(d.indexrelid), obj_description(i.oid, 'pg_class')
FROM pg_class t JOIN pg_index d ON t.oid = d.indrelid JOIN pg_class i ON d.indexrelid = i.oid
  LEFT JOIN pg_namespace n ON n.oid = t.relnamespace
WHERE i.relkind IN ('i', 'I') AND t.relname = 'item' AND n.nspname = ANY (current_schemas(false));
SELECT t2.oid::regclass::text, a1.attname, a2.attname, c.conname
FROM pg_constraint c JOIN pg_class t1 ON c.conrelid = t1.oid JOIN pg_class t2 ON c.confrelid = t2.oid
  JOIN pg_attribute a1 ON a1.attnum = c.conkey[1] AND a1.attrelid = t1.oid
  JOIN pg_attribute a2 ON a2.attnum = c.confkey[1] AND a2.attrelid = t2.oid JOIN pg_namespace n ON c.connamespace = n.oid
WHERE c.contype = 'f' AND t1.relname = 'item' AND n.nspname = 'public';
SELECT attr.attname, nsp.nspname, seq.relname
FROM pg_class seq, pg_attribute attr, pg_depend dep, pg_constraint cons, pg_namespace nsp
WHERE seq.oid = dep.objid AND seq.relkind = 'S' AND attr.attrelid = dep.refobjid AND attr.attnum = dep.refobjsubid
  AND attr.attrelid = cons.conrelid AND attr.attnum = cons.conkey[1] AND seq.relnamespace = nsp.oid
  AND cons.contype = 'p' AND dep.classid = 'pg_class'::regclass AND dep.refobjid = 'item'::regclass;
-- Django
SELECT a.attname, pg_get_expr(ad.adbin, ad.adrelid), collname
FROM pg_attribute a LEFT JOIN pg_attrdef ad ON a.attrelid = ad.adrelid AND a.attnum = ad.adnum
  LEFT JOIN pg_collation co ON a.attcollation = co.oid JOIN pg_type t ON a.atttypid = t.oid
  JOIN pg_class c ON a.attrelid = c.oid JOIN pg_namespace n ON c.relnamespace = n.oid
WHERE c.relname = 'item' AND n.nspname NOT IN ('pg_catalog', 'pg_toast') AND pg_table_is_visible(c.oid);
SELECT c.conname, array(SELECT attname FROM unnest(c.conkey) WITH ORDINALITY cols(colid, place)
    JOIN pg_attribute ca ON cols.colid = ca.attnum WHERE ca.attrelid = c.conrelid ORDER BY cols.place),
  (SELECT fkc.relname || '.' || fka.attname FROM pg_attribute fka JOIN pg_class fkc ON fka.attrelid = fkc.oid
    WHERE fka.attrelid = c.confrelid AND fka.attnum = c.confkey[1])
FROM pg_constraint c JOIN pg_class cl ON c.conrelid = cl.oid WHERE cl.relname = 'item';
SELECT indexname, array_agg(attname ORDER BY place), amname
FROM (SELECT c2.relname AS indexname, idx.*, attr.attname, am.amname
  FROM (SELECT * FROM pg_index i, unnest(i.indkey, i.indoption) WITH ORDINALITY koi(key, option, place)) idx
    LEFT JOIN pg_class c ON idx.indrelid = c.oid LEFT JOIN pg_class c2 ON idx.indexrelid = c2.oid
    LEFT JOIN pg_am am ON c2.relam = am.oid LEFT JOIN pg_attribute attr ON attr.attrelid = c.oid AND attr.attnum = idx.key
  WHERE c.relname = 'item' AND pg_table_is_visible(c.oid)) s GROUP BY indexname, amname;
-- SQLAlchemy
SELECT t.typname, pg_type_is_visible(t.oid), k.checks FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace
  LEFT JOIN (SELECT contypid, array_agg(pg_get_constraintdef(oid, true)) AS checks FROM pg_constraint
    WHERE contypid != 0 GROUP BY contypid) k ON t.oid = k.contypid WHERE t.typtype = 'd';
SELECT a.attname, d.description, (SELECT seqstart FROM pg_sequence
    WHERE seqrelid = pg_get_serial_sequence(a.attrelid::regclass::text, a.attname)::regclass::oid)
FROM pg_class c LEFT JOIN pg_attribute a ON c.oid = a.attrelid
  LEFT JOIN pg_description d ON d.objoid = a.attrelid AND d.objsubid = a.attnum WHERE c.relname IN ('item', 'none');
SELECT opcname FROM pg_opclass WHERE NOT opcdefault;
-- psql
SELECT c.oid, n.nspname, reltuples, relpages FROM pg_class c LEFT JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relname OPERATOR(pg_catalog.~) '^(item)$' COLLATE pg_catalog.default AND pg_table_is_visible(c.oid);
SELECT oid FROM pg_class WHERE relname ~ '^item$';
SELECT c2.relname, pg_get_constraintdef(con.oid, true) FROM pg_class c, pg_class c2, pg_index i
  LEFT JOIN pg_constraint con ON conrelid = i.indrelid AND conindid = i.indexrelid AND contype IN ('p', 'u', 'x')
WHERE c.oid = '{item}' AND c.oid = i.indrelid AND i.indexrelid = c2.oid;
SELECT conname, conrelid::regclass FROM pg_constraint
WHERE confrelid IN (SELECT pg_partition_ancestors('{item}') UNION ALL VALUES ('{item}'::regclass)) AND contype = 'f';
SELECT count(*) FROM pg_class c, pg_inherits i WHERE c.oid = i.inhparent AND i.inhrelid = '{item}';
SELECT tgname, pg_get_triggerdef(oid, true) FROM pg_trigger WHERE tgrelid = '{item}';
-- Others
SELECT column_name, data_type, column_default FROM information_schema.columns WHERE table_name LIKE 'item';
SELECT k.column_name, u.table_name FROM information_schema.table_constraints c
  JOIN information_schema.key_column_usage k USING (constraint_schema, constraint_name)
  JOIN information_schema.constraint_column_usage u USING (constraint_name) WHERE c.table_name = 'item';
SELECT indexdef, has_table_privilege('item', 'SELECT'), to_regtype('item') FROM pg_indexes
WHERE tablename = ANY (ARRAY['item']);
SELECT attname, nspname FROM pg_attribute a LEFT JOIN (pg_type t JOIN pg_namespace n ON n.oid = typnamespace)
  ON t.oid = atttypid WHERE attrelid = (SELECT oid FROM pg_class WHERE relname = 'shelf')
  AND NOT EXISTS (SELECT FROM pg_attrdef WHERE adrelid = attrelid AND adnum = attnum)
