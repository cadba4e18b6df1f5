# Migrations and background updates, then the server on each node in turn: rooms, messages, sync and both searches.
VERSION=1.163.2
install() {
    from_pypi matrix-synapse==$VERSION psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

python -m synapse.app.homeserver --server-name localhost --config-path hs.yaml --generate-config --report-stats=no
python journey.py configure
update_synapse_database --database-config hs.yaml --run-background-updates
for node in "${!NODES[@]}"; do
    use_node "$node"
    python -m synapse.app.homeserver --config-path hs.yaml 2>"server$node.log" &
    await responds http://127.0.0.1:8008/health
    for user in cook guest; do
        register_new_matrix_user -u "$user$node" -p secret --no-admin -k journey http://127.0.0.1:8008
    done
    python journey.py talk "$node"
    kill $!
    wait $! || true
    if grep -A 30 -E ' - (ERROR|CRITICAL) - |psycopg2\.' "server$node.log" | grep -E 'psycopg2\.'; then
        exit 1
    fi
done
