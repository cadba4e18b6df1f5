# Migrations and one DAG run. The command line, the API server and the scheduler use different nodes.
VERSION=3.3.2
install() {
    from_pypi apache-airflow-core==$VERSION apache-airflow-task-sdk==1.3.2 apache-airflow-providers-standard==1.22.1 \
        sqlalchemy==2.1.10 psycopg2-binary==2.9.13 asyncpg==0.32.0
}
. "$(dirname "$0")/../common.sh"

API=http://127.0.0.1:18080
export AIRFLOW_HOME=$PWD SCARF_ANALYTICS=false AIRFLOW__CORE__LOAD_EXAMPLES=false AIRFLOW__CORE__PARALLELISM=1
export AIRFLOW__CORE__EXECUTION_API_SERVER_URL=$API/execution/ AIRFLOW__CORE__SIMPLE_AUTH_MANAGER_ALL_ADMINS=true
export AIRFLOW__CORE__DAGS_ARE_PAUSED_AT_CREATION=false AIRFLOW__API_AUTH__JWT_SECRET=$(printf 'journey-%s' {1..8})

airflow_on() {
    use_node "$1"
    AIRFLOW__DATABASE__SQL_ALCHEMY_CONN=$SQLALCHEMY_URL \
        AIRFLOW__DATABASE__SQL_ALCHEMY_CONN_ASYNC=${URL/postgresql:/postgresql+asyncpg:} airflow "${@:2}"
}

has_succeeded() {
    curl --silent $API/api/v2/dags/brew/dagRuns/one | grep '"state":"success"'
}

airflow_on 0 db migrate
airflow_on 0 dags reserialize
airflow_on 1 api-server -H 127.0.0.1 -p 18080 &
airflow_on 0 dags trigger brew -r one -o plain
await responds $API/api/v2/monitor/health
airflow_on 2 scheduler --skip-serve-logs &
await has_succeeded
[ "$(cat total)" = 6 ]
for page in api/v2/{dags,dags/brew/dagRuns/one/taskInstances,pools,eventLogs,'dagStats?dag_ids=brew'} \
    ui/{dags,grid/runs/brew,grid/structure/brew,dashboard/dag_stats} \
    'ui/dashboard/historical_metrics_data?start_date=2020-01-01T00:00:00Z'; do
    responds "$API/$page" || { echo "FAILED $page" && exit 1; }
done
