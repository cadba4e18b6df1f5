# Loads with each write strategy, nested data and new columns. Each round uses another node.
VERSION=1.31.0
install() {
    from_pypi "dlt[postgres]==$VERSION" "sqlglot==28.*"
}
. "$(dirname "$0")/../common.sh"

export RUNTIME__DLTHUB_TELEMETRY=false

# Each round has an empty working folder, so dlt restores its schema and its cursor from the database.
for round in 0 1 2; do
    use_node $round
    export DLT_DATA_DIR=$PWD/state$round DESTINATION__POSTGRES__CREDENTIALS=${URL/@/:unused@}
    python journey.py $round
done
dlt --yes pipeline shop drop events
expect "SELECT to_regclass('shop.events') IS NULL" t
