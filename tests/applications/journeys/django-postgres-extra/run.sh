# Migrations with partitions and a materialized view, upserts and introspection. Each step uses another node.
VERSION=2.0.9
install() {
    from_pypi django-postgres-extra==$VERSION "django==5.2.*" psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

export DJANGO_SETTINGS_MODULE=settings
django-admin pgmakemigrations shop
django-admin migrate
use_node 1
django-admin shell -c 'import journey; journey.write()'
use_node 2
django-admin shell -c 'import journey; journey.read()'
django-admin migrate shop zero
