# A graph is interrupted on one node and resumed on another. The store is written on all nodes at once.
VERSION=1.3.6
install() {
    from_pypi langgraph==$VERSION langgraph-checkpoint-postgres==3.3.1 'psycopg[binary]==3.3.11'
}
. "$(dirname "$0")/../common.sh"

export LANGSMITH_TRACING=false
python journey.py
