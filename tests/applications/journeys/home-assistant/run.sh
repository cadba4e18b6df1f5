# The recorder writes states on each node in turn, and then reads history and statistics, and purges.
VERSION=2026.12.4
install() {
    from_conda_forge python=3.14 pip
    venv/bin/python -m pip install --quiet --no-compile homeassistant==$VERSION psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

for node in 0 1 2; do
    use_node $node
    python journey.py $node 2>&1 | tee -a log
done
! grep -E '^(ERROR|WARNING):homeassistant.components.recorder' log
