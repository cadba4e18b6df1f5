"""Changes a versioned model, and reads its activity."""

import os

import sqlalchemy as sa
from postgresql_audit import versioning_manager
from sqlalchemy import orm

nodes = [sa.create_engine(url.replace("postgresql:", "postgresql+psycopg2:")) for url in os.environ["URLS"].split()]
Base = orm.declarative_base()
versioning_manager.init(Base)


class Article(Base):
    __tablename__ = "article"
    __versioned__ = {}  # noqa: RUF012  # the library reads this attribute
    id = sa.Column(sa.Integer, primary_key=True)
    name = sa.Column(sa.String)


orm.configure_mappers()
Activity = versioning_manager.activity_cls
with nodes[0].begin() as connection:
    versioning_manager.transaction_cls.__table__.create(connection)
    Activity.__table__.create(connection)
    Base.metadata.create_all(connection)
with orm.Session(nodes[1]) as session:
    session.add(article := Article(name="first"))
    session.commit()
    article.name = "second"
    session.commit()
with orm.Session(nodes[2]) as session:
    changes = [(one.verb, one.changed_data) for one in session.query(Activity).order_by(Activity.id)]
    assert changes == [("insert", {"id": 1, "name": "first"}), ("update", {"name": "second"})], changes
