# Migrations on one node, and a flow through a server on another.
VERSION=3.9.1
install() {
    from_pypi prefect==$VERSION
}
. "$(dirname "$0")/../common.sh"

export PREFECT_SERVER_ANALYTICS_ENABLED=false PREFECT_SERVER_UI_ENABLED=false PREFECT_API_URL=http://127.0.0.1:4200/api
PREFECT_API_DATABASE_CONNECTION_URL=${URL/postgresql:/postgresql+asyncpg:} prefect server database upgrade --yes
use_node 1
PREFECT_API_DATABASE_CONNECTION_URL=${URL/postgresql:/postgresql+asyncpg:} prefect server start &
await responds $PREFECT_API_URL/health
python -c 'from prefect import flow, task
assert flow(name="brew")(lambda: task(name="double")(lambda n: 2 * n)(3))() == 6'
curl --silent --json '{}' $PREFECT_API_URL/flow_runs/filter | grep '"state_type":"COMPLETED"'
