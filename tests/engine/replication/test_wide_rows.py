"""A snapshot or checkpoint of wide rows packs few of them at once."""

from exdbsql.engine.database import Database
from exdbsql.engine.durability import image
from exdbsql.engine.query.dictionary import Dictionary
from exdbsql.engine.txn import exported_rows
from exdbsql.schema.ddl.parser import parse_ddl
from exdbsql.schema.types.codec import pack


def test_wide_rows_are_divided_before_they_are_packed(monkeypatch):
    definitions = Dictionary().with_all(parse_ddl("CREATE TABLE t (id int PRIMARY KEY, body text)"))
    source, target, rows = Database(definitions), Database(definitions), {key: (key, "x" * 2**20) for key in range(12)}
    transaction, sizes = source.begin(), []
    transaction.write(source.tables["t"], dict(rows))
    transaction.commit()
    monkeypatch.setattr(exported_rows, "pack", lambda value: (data := pack(value), sizes.append(len(data)))[0])
    target.import_replicated(source.export_replicated(max_bytes=2**16))
    assert len(list(image.image(source))) == len(rows) + 2
    assert len(sizes) > 2 * len(rows) and max(sizes) < 5 * 2**20
    assert {key: target.tables["t"].newest(key) for key in rows} == rows
