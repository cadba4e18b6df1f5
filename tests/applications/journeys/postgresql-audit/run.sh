# Statement triggers with transition tables record each change. Each step uses another node.
VERSION=0.18.0
install() {
    from_pypi postgresql-audit==$VERSION sqlalchemy==2.1.10 psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

python journey.py
