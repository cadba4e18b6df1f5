# MLflow fills its SQLite file. It continues after a plain import, and after --data-only into its own schema.
VERSION=3.18.2
install() {
    from_pypi mlflow-skinny==$VERSION sqlalchemy==2.1.10 alembic==1.20.1 psycopg2-binary==2.9.13 \
        numpy==2.4.6 pandas==3.1.2 flask==3.1.3
}
. "$(dirname "$0")/../common.sh"

export MLFLOW_DISABLE_TELEMETRY=true
python journey.py sqlite:///mlflow.db 0

exdbsql import --accept all mlflow.db "$URL"
use_node 1
python journey.py "$SQLALCHEMY_URL" 1

sql -c 'CREATE DATABASE migrated'
python journey.py "${SQLALCHEMY_URL%/*}/migrated" 0
exdbsql import --data-only --replace --accept all mlflow.db "${URL%/*}/migrated"

kill_node 0
use_node 2
python journey.py "$SQLALCHEMY_URL" 2
python journey.py "${SQLALCHEMY_URL%/*}/migrated" 1
