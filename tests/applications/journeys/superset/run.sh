# The cluster holds the metadata and the charted data. Migrations, the API and the queries use different nodes.
VERSION=6.1.0
install() {
    from_pypi apache-superset==$VERSION psycopg2-binary==2.9.13 rich==13.9.4 cachetools==6.2.1 flask-caching==2.3.1
}
. "$(dirname "$0")/../common.sh"

export SUPERSET_SECRET_KEY=$(printf 'journey-%s' {1..8}) SCARF_ANALYTICS=false
echo 'import os; SQLALCHEMY_DATABASE_URI = os.environ["SQLALCHEMY_URL"]' >superset_config.py

superset db upgrade
superset fab create-admin --username ann --password test-Only-1 --firstname Ann --lastname Bee \
    --email ann@example.invalid
sql -c 'CREATE SCHEMA farm' -c 'CREATE TABLE farm.harvest (id int PRIMARY KEY, keeper text, kg numeric, day date)' \
    -c "INSERT INTO farm.harvest VALUES (1, 'Ann', 2.5, '2024-01-03'), (2, 'Bo', 4, '2024-02-01'),
        (3, 'Ann', 1, '2024-02-09')"
use_node 1
superset init
superset run --host 127.0.0.1 --port 18088 &
await responds http://127.0.0.1:18088/health
use_node 2
python journey.py
