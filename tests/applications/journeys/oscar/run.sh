# A shop on a hub of three voters, with two confined sites that sell offline. journey.py starts these nodes.
VERSION=4.2.1
OWN_NODES=yes
install() {
    from_pypi "django-oscar[sorl-thumbnail]==$VERSION" django==6.1.4 'psycopg[binary]==3.3.11'
}
. "$(dirname "$0")/../common.sh"

export DJANGO_SETTINGS_MODULE=settings
PYTHONPATH=$PROJECT:$PROJECT/examples "$EXDBSQL_PYTHON" journey.py
