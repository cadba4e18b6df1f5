# Functions, views and triggers are created, compared and replaced. Each step uses another node.
VERSION=0.8.8
install() {
    from_pypi alembic-utils==$VERSION alembic==1.20.1 sqlalchemy==2.1.10 psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

alembic init migrations
cp env.py migrations
for GREETING in hello goodbye; do
    export GREETING
    use_node 0
    alembic revision --autogenerate --message "$GREETING"
    use_node 1
    alembic upgrade head
    use_node 2
    alembic check
done
grep replace_entity migrations/versions/*_goodbye.py
alembic downgrade base
