# One study with a worker on each node. No trial may be lost.
VERSION=5.1.0
install() {
    from_pypi optuna==$VERSION sqlalchemy==2.1.10 psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

optuna create-study --storage "$SQLALCHEMY_URL" --study-name bowl --direction minimize
optuna storage upgrade --storage "$SQLALCHEMY_URL"
on_every_node python worker.py
python worker.py check
