# A worker on each node. Every job runs once, and jobs with the same lock never overlap.
VERSION=3.10.0
install() {
    from_pypi procrastinate==$VERSION 'psycopg[binary]==3.3.11'
}
. "$(dirname "$0")/../common.sh"

procrastinate --app jobs.app schema --apply
on_every_node python jobs.py work
use_node 1
python jobs.py check
procrastinate --app jobs.app healthchecks
