# The hub runs on each node in turn, and keeps its users, groups and tokens.
VERSION=6.1.1
install() {
    from_pypi jupyterhub==$VERSION sqlalchemy==2.1.10 psycopg2-binary==2.9.13
    from_npm configurable-http-proxy@4.6.3
}
. "$(dirname "$0")/../common.sh"
. "$SOURCE/hub.sh"

TOKEN=$(jupyterhub token ann | tail -1)
jupyterhub upgrade-db
start_on 0
api POST /users '{"usernames":["bob","cy","dee"]}'
api POST /groups/crew '{"users":["bob","cy"]}'
api PUT /groups/crew/properties '{"room":"north"}'
api POST /users/bob/tokens '{"note":"laptop","expires_in":3600}'
api POST /users/bob/activity '{"last_activity":"2024-05-01T10:00:00Z"}'
stop

start_on 1
api PATCH /users/dee '{"name":"eve","admin":true}'
api DELETE /users/cy
api GET '/users?state=inactive&name_filter=BO&sort=-last_activity'
grep -q '"name": "bob"' reply
stop

start_on 2
api GET /groups/crew
grep -q '"users": \["bob"\]' reply
grep -q north reply
api GET /users/bob/tokens
grep -q laptop reply
stop
expect "SELECT string_agg(name, ' ' ORDER BY name) FROM users WHERE admin" 'ann eve'
