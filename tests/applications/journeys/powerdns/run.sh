# Zones are edited and signed on one node, and a name server on each node answers from them.
VERSION=4.7.3
install() {
    from_debian bind9-dnsutils lib{boost-program-options1.74.0,luajit-5.1-2,sodium23}
    unpack_debian pdns-server
    unpack_debian pdns-backend-pgsql
}
. "$(dirname "$0")/../common.sh"

PATH=$DIR/root/usr/bin:$DIR/root/usr/sbin:$PATH
ZONE=farm.test API=http://127.0.0.1:8081/api/v1/servers/localhost

# The backend connects with libpq's variables.
cat >pdns.conf <<EOF
launch=gpgsql
module-dir=$(echo "$DIR"/root/usr/lib/*/pdns)
gpgsql-dnssec=yes
local-address=127.0.0.1
security-poll-suffix=
dnsupdate=yes
api=yes
api-key=journey
EOF

util() {
    pdnsutil --config-dir "$PWD" "$@"
}

api() {
    curl --silent --fail-with-body --header 'X-API-Key: journey' --request "$1" "$API$2" ${3:+--json "$3"}
}

serve() {
    mkdir "run$NODE"
    pdns_server --config-dir="$PWD" --socket-dir="run$NODE" --local-port="530$NODE" --webserver-port="808$NODE" &
    await ask $ZONE SOA
}

ask() {
    dig @127.0.0.1 -p "530$NODE" "$@"
}

answers() {
    diff <(ask +short www.$ZONE) <(printf '%s\n' barn.$ZONE. 192.0.2.1)
    diff <(ask +short silo.$ZONE) <(echo 192.0.2.2)
    diff <(ask +short gate.$ZONE TXT) <(echo '"open"')
    ask +dnssec missing.$ZONE | grep 'RRSIG.NSEC3'
    [ "$(ask $ZONE AXFR | grep -cP '\tIN\tA\t')" = 3 ]
}

sql --file "$DIR/root/usr/share/pdns-backend-pgsql/schema/schema.pgsql.sql"
util create-zone $ZONE ns.$ZONE
util add-record $ZONE ns A 127.0.0.1
util add-record $ZONE barn A 192.0.2.1
util add-record $ZONE www CNAME barn.$ZONE
util secure-zone $ZONE
util set-nsec3 $ZONE '1 0 0 -'
util rectify-zone $ZONE
on_every_node serve
api PATCH /zones/$ZONE. '{"rrsets": [{"name": "silo.farm.test.", "type": "A", "ttl": 60, "changetype": "REPLACE",
    "records": [{"content": "192.0.2.2"}], "comments": [{"content": "barley", "account": "ann"}]}]}'
printf '%s\n' 'server 127.0.0.1 5302' "zone $ZONE" "update add gate.$ZONE 60 TXT open" send | nsupdate -v
on_every_node answers
api GET '/search-data?q=*arle*' | grep silo
use_node 2
util check-all-zones
util test-schema schema.test
util delete-zone schema.test
util delete-zone $ZONE
expect 'SELECT count(*) FROM records' 0
