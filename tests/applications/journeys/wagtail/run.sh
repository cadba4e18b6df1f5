# The project template's migrations, pages published through each node, the admin pages, and the database search backend.
VERSION=8.1.1
install() {
    from_pypi wagtail==$VERSION django==5.2.20 'psycopg[binary]==3.3.11'
}
. "$(dirname "$0")/../common.sh"

wagtail start zoo .
cp local.py zoo/settings/
python manage.py migrate
for node in "${!NODES[@]}"; do
    use_node "$node"
    python manage.py shell --command "import journey; journey.publish($node)"
done
on_every_node python manage.py shell --command "import journey; journey.search()"
python manage.py update_index
use_node 0
python manage.py shell --command "import journey; journey.search()"
