# kea-admin creates the schema. A DHCP server leases addresses, and its successor on another node finds and deletes them.
VERSION=2.2.0
install() {
    unpack_with_dependencies kea-admin kea-dhcp4-server socat
}
. "$(dirname "$0")/../common.sh"

overlay_usr
export KEA_PIDFILE_DIR=$PWD KEA_LOCKFILE_DIR=$PWD

admin() {
    kea-admin "$1" pgsql -h "$PGHOST" -P "$PGPORT" -u "$PGUSER" -p unused -n "$PGDATABASE" "${@:2}"
}

# The arguments are a command, its arguments and a jq filter for the reply.
control() {
    socat -t 60 - UNIX:control <<<"{\"command\": \"$1\", \"arguments\": $2}" | tee -a replies | jq --exit-status "$3"
}

serve() {
    local database hooks
    hooks=$(echo /usr/lib/*/kea/hooks)
    database='{"type": "postgresql", "host": "'$PGHOST'", "port": '$PGPORT', "user": "'$PGUSER'", "name": "'$PGDATABASE'"}'
    cat >kea.json <<EOF
{"Dhcp4": {
    "interfaces-config": {"interfaces": ["lo/127.0.0.1"], "dhcp-socket-type": "udp"},
    "control-socket": {"socket-type": "unix", "socket-name": "control"},
    "lease-database": $database, "hosts-database": $database, "config-control": {"config-databases": [$database]},
    "hooks-libraries": [$(printf '{"library": "%s"},' "$hooks"/libdhcp_{lease_cmds,stat_cmds}.so)
        {"library": "$hooks/libdhcp_pgsql_cb.so"}],
    "subnet4": [{"id": 1, "subnet": "127.0.0.0/8", "pools": [{"pool": "127.1.0.0/24"}]}]
}}
EOF
    kea-dhcp4 -c kea.json >>server.log &
    server=$!
    await control status-get {} '.result == 0'
}

admin db-init
use_node 1
serve
ip address add 127.0.0.2/8 dev lo
perfdhcp -4 -l 127.0.0.2 -r 5 -n 20 -R 20 -W 5000000 -d 10 127.0.0.1 || true
control lease4-add '{"ip-address": "127.1.0.200", "hw-address": "02:00:00:00:00:01", "hostname": "dairy"}' '.result == 0'
kill $server
wait $server

use_node 2
serve
control lease4-get-page '{"from": "start", "limit": 100}' '.arguments.count == 21'
control lease4-get-by-hostname '{"hostname": "Dairy"}' '.arguments.leases[0]."ip-address" == "127.1.0.200"'
control lease4-del '{"ip-address": "127.1.0.200"}' '.result == 0'
control stat-lease4-get {} '.arguments."result-set".rows[0][3] == 20'
control leases-reclaim '{"remove": true}' '.result == 0'
admin lease-dump -4 -o leases.csv
[ "$(grep -c ^127.1 leases.csv)" = 20 ]
! grep ERROR server.log
