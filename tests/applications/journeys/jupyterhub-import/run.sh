# The hub fills its SQLite file. After a plain import it runs on each node, at last while one node is down.
VERSION=6.1.1
install() {
    from_pypi jupyterhub==$VERSION sqlalchemy==2.1.10 psycopg2-binary==2.9.13
    from_npm configurable-http-proxy@4.6.3
}
. "$(dirname "$0")/../common.sh"
. "$SOURCE/../jupyterhub/hub.sh"
cp "$SOURCE/../jupyterhub/jupyterhub_config.py" .

# The hub lists the scopes of a token in a random order.
without_scopes() {
    sed 's/"scopes": [^]]*]//' reply
}

SQLALCHEMY_URL=sqlite:///jupyterhub.sqlite
TOKEN=$(jupyterhub token ann | tail -1)
start
api POST /users '{"usernames":["bob","cy"]}'
api POST /groups/crew '{"users":["bob","cy"]}'
api POST /users/bob/tokens '{"note":"laptop","expires_in":3600}'
api POST /users/bob/activity '{"last_activity":"2024-05-01T10:00:00Z"}'
api GET /users/bob/tokens
without_scopes >tokens
stop

exdbsql import --accept all jupyterhub.sqlite "$URL"

for node in 0 1 2; do
    start_on $node
    [ $node != 2 ] || kill_node 0
    api GET /users/bob/tokens
    without_scopes | diff - tokens
    api GET /users/bob
    grep -q 2024-05-01T10:00:00 reply
    api POST /users/new$node
    api POST /groups/crew/users '{"users":["new'$node'"]}'
    [ $node != 2 ] || api DELETE /users/cy
    stop
done
use_node 1
expect "SELECT string_agg(name, ' ' ORDER BY id) FROM user_group_map JOIN users ON id = user_id" 'bob new0 new1 new2'
