# Migrations, lists, members and a moderated message. The commands and the runners use different nodes.
VERSION=3.3.10
install() {
    from_pypi mailman==$VERSION 'sqlalchemy==2.0.*' psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

API=http://127.0.0.1:8001/3.1 LIST=choir@example.test

mailman() {
    [ -e "$PGPORT.cfg" ] || sed "s|SQLALCHEMY_URL|$SQLALCHEMY_URL|" mailman.cfg >"$PGPORT.cfg"
    command mailman --config "$PWD/$PGPORT.cfg" --run-as-root "$@"
}

api() {
    curl --silent --fail-with-body --user restadmin:restpass "$API/$1" "${@:2}"
}

holds() {
    api "$1" | jq --exit-status "$2"
}

post() {
    printf 'From: %s\nTo: %s\nSubject: %s\nMessage-ID: <%s@example.test>\n\nAt eight.\n' "$1" $LIST "$2" "$2" |
        mailman inject $LIST
}

delivered() {
    grep -rl "^Subject: \[Choir\] $1" mailbox/new | xargs -r grep '^X-RcptTo:.*zoe@example.test'
}

python -m aiosmtpd --nosetuid --listen 127.0.0.1:8025 --class aiosmtpd.handlers.Mailbox mailbox &
mailman create --owner ann@example.test $LIST
use_node 1
printf '%s\n' 'Zoë <zoe@example.test>' bob@example.test | mailman addmembers - $LIST
use_node 2
mailman start
await api system/versions
api members --data 'list_id=choir.example.test&subscriber=cy@example.test&pre_verified=true'
token=$(api "lists/$LIST/requests?token_owner=subscriber" | jq --raw-output '.entries[0].token')
api "lists/$LIST/requests/$token" --data action=accept
api lists/$LIST/config --request PATCH --data 'description=Singers&autoresponse_grace_period=3d'
holds lists/$LIST/config '.autoresponse_grace_period == "3d"'
api bans --data email=spam@example.test

use_node 0
post bob@example.test Rehearsal
post guest@example.test Concert
await delivered Rehearsal
request=$(await holds lists/$LIST/held '.entries[]?.request_id')
api "lists/$LIST/held/$request" --data action=accept
await delivered Concert
holds 'members/find?subscriber=*o*&role=member' '.total_size == 2'
api users/bob@example.test --request DELETE
diff <(mailman members --email-only $LIST) <(printf '%s@example.test\n' cy zoe)
mailman remove $LIST
holds lists '.total_size == 0'
! grep -r -A30 Traceback var/logs
