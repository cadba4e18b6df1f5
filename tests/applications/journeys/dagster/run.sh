# Migrations, a run on each node, and the queries of runs, assets and pools.
VERSION=1.13.27
install() {
    from_pypi dagster==$VERSION dagster-postgres==0.29.27
}
. "$(dirname "$0")/../common.sh"

export DAGSTER_HOME=$PWD

dagster instance migrate
on_every_node python journey.py run
use_node 1
python journey.py check
