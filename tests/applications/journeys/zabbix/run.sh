# The schema and its templates are loaded on one node. The server uses the second, and the API the third.
VERSION=6.0.14
install() {
    from_debian php-{cli,bcmath,gd,mbstring,pgsql,xml} lib{curl3-gnutls,event-2.1-7,odbc2,openipmi0,snmp40,ssh2-1}
    for package in zabbix-{server-pgsql,frontend-php,agent}; do
        unpack_debian "$package"
    done
}
. "$(dirname "$0")/../common.sh"

PATH=$DIR/root/usr/bin:$DIR/root/usr/sbin:$PATH
SITE=http://127.0.0.1:8400 session=null

# The arguments are a method, its parameters and a jq filter for its result.
api() {
    curl --silent --fail --output reply $SITE/api_jsonrpc.php \
        --json "{\"jsonrpc\": \"2.0\", \"id\": 1, \"auth\": $session, \"method\": \"$1\", \"params\": $2}"
    jq --exit-status ".result // empty | ${3:-.}" reply || { cat reply >&2 && return 1; }
}

send() {
    zabbix_sender --zabbix-server 127.0.0.1 --host kiln --key heat --value "$1"
}

zcat "$DIR"/root/usr/share/zabbix-server-pgsql/{schema,images,data}.sql.gz | sql

use_node 2
# The frontend reads only this folder. The mount is private to the journey.
mount --mkdir --bind . /etc/zabbix
cat >zabbix.conf.php <<EOF
<?php
\$DB = ['TYPE' => 'POSTGRESQL', 'SERVER' => '$PGHOST', 'PORT' => '$PGPORT', 'DATABASE' => '$PGDATABASE',
    'USER' => '$PGUSER', 'DOUBLE_IEEE754' => true];
EOF
php -S ${SITE#*//} -t "$DIR/root/usr/share/zabbix" 2>frontend.log &
await responds $SITE/robots.txt
session=$(api user.login '{"username": "Admin", "password": "zabbix"}')
# The predefined host would poll an agent, which does not run here.
api host.update '{"hostid": 10084, "status": 1}'
template=$(api template.get '{"filter": {"host": "Linux by Zabbix agent active"}}' '.[0] | {templateid}')
host=$(api host.create '{"host": "kiln", "groups": [{"groupid": 2}], "templates": ['"$template"']}' '.hostids[0]')
item=$(api item.create '{"hostid": '"$host"', "name": "Heat", "key_": "heat", "type": 2, "value_type": 0}' .itemids)
api trigger.create '{"description": "Too hot", "expression": "last(/kiln/heat)>900"}'

use_node 1
printf '%s\n' "DBHost=$PGHOST" "DBPort=$PGPORT" "DBName=$PGDATABASE" "DBUser=$PGUSER" AllowRoot=1 ListenIP=127.0.0.1 \
    "LogFile=$PWD/server.log" "PidFile=$PWD/server.pid" "SocketDir=$PWD" >server.conf
zabbix_server --foreground --config "$PWD/server.conf" &
server=$!
await send 950.5
event=$(await api problem.get '{"search": {"name": "too hot"}}' '.[].eventid')
api event.acknowledge '{"eventids": '"$event"', "action": 6, "message": "Tür geöffnet"}'
send 20.5
await api problem.get '{"search": {"name": "too hot"}}' '. == []'
api history.get '{"itemids": '"$item"', "history": 0}' 'map(.value) | sort == ["20.5", "950.5"]'
zabbix_server --config "$PWD/server.conf" --runtime-control housekeeper_execute
await grep 'housekeeper \[deleted' server.log
kill $server
wait $server
api trend.get '{"itemids": '"$item"'}' 'any(.value_max == "950.5")'
api host.delete "[$host]"
! grep -E 'query failed|PGRES_FATAL' server.log frontend.log
