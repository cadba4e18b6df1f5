# pgAdmin 4 in desktop mode, through its HTTP routes. It browses on one node the objects that another has created.
VERSION=9.18
install() {
    from_pypi pgadmin4==$VERSION
}
. "$(dirname "$0")/../common.sh"

sql -f objects.sql
use_node 1
python browse.py
use_node 2
expect "SELECT count(*) FROM made" 0
