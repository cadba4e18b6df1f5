# Two builds, a full refresh and the documentation, on changing nodes.
VERSION=1.11.16
install() {
    from_pypi dbt-core==$VERSION dbt-postgres==1.11.0
}
. "$(dirname "$0")/../common.sh"

export DBT_SEND_ANONYMOUS_USAGE_STATS=false DBT_PROFILES_DIR=$PWD DBT_USE_COLORS=false

dbt build
sed -i 's/Bo,4/Bo,5/; $a 4,Cy,7,2024-03-01' seeds/raw.csv
use_node 1
dbt build
use_node 2
for model in inc merged best; do
    expect "SELECT sum(kg) FROM mart.$model" 15.50
done
expect 'SELECT n FROM mart.counted' 4
expect 'SELECT count(*) FROM snap.past' 5
dbt run --full-refresh
use_node 0
dbt docs generate
python - <<'END'
import json
nodes = json.load(open("target/catalog.json"))["nodes"]
assert len(nodes) == 8, list(nodes)
assert nodes["model.farm.totals"]["columns"]["keeper"]["comment"] == "Who"
assert nodes["model.farm.stg"]["columns"]["kg"]["type"] == "numeric(8,2)"
END
