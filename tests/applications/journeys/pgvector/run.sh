# Writes and searches on every node, and then the tests of pgvector-python. With --postgresql, the server needs pgvector.
VERSION=0.5.1
install() {
    from_pypi pgvector==$VERSION 'psycopg[binary,pool]==3.3.11' psycopg2-binary==2.9.13 asyncpg==0.32.0 \
        pg8000==1.31.8 'sqlalchemy[asyncio]==2.0.59' django==5.2.20 numpy scipy pytest pytest-asyncio
    venv/bin/python -m pip download --quiet --no-deps --no-binary pgvector pgvector==$VERSION
    tar xzf pgvector-$VERSION.tar.gz
}
. "$(dirname "$0")/../common.sh"

python journey.py create
on_every_node python journey.py write
on_every_node python journey.py search
export PGDATABASE=pgvector_python_test LOGNAME=$PGUSER
cp -r "$DIR/pgvector-$VERSION/tests" .
mv suite_conftest.py tests/conftest.py
touch tests/__init__.py
for name in psycopg psycopg2 asyncpg sqlalchemy django; do
    pytest --quiet --exitfirst --tb=short --asyncio-mode=auto "tests/test_$name.py"
done
