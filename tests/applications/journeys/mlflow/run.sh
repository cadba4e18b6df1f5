# Migrations, runs from every node, searches, the model registry, traces, and the trigger that protects secrets.
VERSION=3.18.2
install() {
    from_pypi mlflow-skinny==$VERSION sqlalchemy==2.1.10 alembic==1.20.1 psycopg2-binary==2.9.13 \
        numpy==2.4.6 pandas==3.1.2 flask==3.1.3
}
. "$(dirname "$0")/../common.sh"

export MLFLOW_DISABLE_TELEMETRY=true
python journey.py
