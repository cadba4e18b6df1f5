# A site starts on SQLite. After a plain import it has the same data, and publishes pages, also while one node is down.
VERSION=8.1.1
install() {
    from_pypi wagtail==$VERSION django==5.2.20 'psycopg[binary]==3.3.11'
}
. "$(dirname "$0")/../common.sh"

step() {
    python manage.py shell --command "import journey; journey.$1"
}

contents() {
    python manage.py dumpdata --exclude wagtailsearch | python -m json.tool --sort-keys
}

wagtail start zoo .
cp "$SOURCE/../wagtail/journey.py" .
grep -v ^DATABASES "$SOURCE/../wagtail/local.py" >zoo/settings/local.py
python manage.py migrate
step 'publish(0)'
contents >before.json

exdbsql import --accept all db.sqlite3 "$URL"
cp "$SOURCE/../wagtail/local.py" zoo/settings/
contents | diff before.json -

# Wagtail's search index has other columns on PostgreSQL than on SQLite, so Wagtail builds it again.
sql -c 'DROP TABLE wagtailsearch_indexentry' -c "DELETE FROM django_migrations WHERE app = 'wagtailsearch'"
python manage.py migrate
python manage.py update_index

use_node 1
step 'publish(1)'
kill_node 0
use_node 2
step 'publish(2)'
step 'search()'
