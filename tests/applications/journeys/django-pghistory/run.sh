# History tables and django-pgtrigger's triggers. Each step uses another node.
VERSION=3.9.2
install() {
    from_pypi django-pghistory==$VERSION django-pgtrigger==4.17.0 django==5.2.20 'psycopg[binary]==3.3.11'
}
. "$(dirname "$0")/../common.sh"

export DJANGO_SETTINGS_MODULE=conf
django-admin makemigrations shop
django-admin migrate
use_node 1
django-admin shell -c 'import journey'
use_node 2
django-admin pgtrigger ls | tee triggers
[ "$(grep -c "mINSTALLED.*mENABLED" triggers)" = "$(wc -l <triggers)" ]
django-admin pgtrigger disable
django-admin pgtrigger enable
django-admin migrate shop zero
