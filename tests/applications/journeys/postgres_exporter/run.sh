# Prometheus's exporter reads the statistics of each node, with its default collectors.
VERSION=0.11.1
install() {
    unpack_debian prometheus-postgres-exporter
}
. "$(dirname "$0")/../common.sh"

scrape() {
    local address=127.0.0.1:918$NODE database="datname=\"$PGDATABASE\"" metric
    DATA_SOURCE_NAME="$URL?sslmode=disable" "$DIR/root/usr/bin/prometheus-postgres-exporter" \
        --web.listen-address="$address" 2>"log$NODE" &
    sql -c "INSERT INTO reading VALUES ($NODE)"
    await responds "$address"
    curl --silent --fail --output "metrics$NODE" "$address/metrics" || { cat "log$NODE" && return 1; }
    grep -E 'level=error|err=' "log$NODE" && return 1
    grep '^pg_scrape_collector_success.* 0$' "metrics$NODE" && return 1
    for metric in 'pg_up 1' 'pg_exporter_last_scrape_error 0' 'pg_static.*short_version="15' \
        'pg_settings_max_connections.* [1-9]' "pg_database_size_bytes.*$database.* [1-9]" \
        "pg_stat_database_"{numbackends,xact_commit}".*$database.* [1-9]" "pg_locks_count.*$database" \
        "pg_stat_activity_count.*$database.*state=\"active\".* [1-9]" pg_stat_bgwriter_ pg_stat_archiver_; do
        grep "^$metric" "metrics$NODE" || { echo "MISSING $metric" && return 1; }
    done
}

sql -c 'CREATE TABLE reading (node int PRIMARY KEY)'
on_every_node scrape
