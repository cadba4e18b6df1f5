# A worker on each node. Every job runs once.
VERSION=1.6.0
install() {
    from_pypi pgqueuer==$VERSION asyncpg==0.32.0
}
. "$(dirname "$0")/../common.sh"

pgq install
on_every_node python jobs.py work
use_node 1
python jobs.py check
pgq verify --expect present
use_node 2
pgq upgrade
pgq uninstall
pgq verify --expect absent
