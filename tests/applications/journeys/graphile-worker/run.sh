# Migrations and a worker on each node. Every job runs once.
VERSION=0.18.0
BLOCKED_BY='row-level security'
install() {
    from_npm graphile-worker@$VERSION
}
. "$(dirname "$0")/../common.sh"

node journey.mjs
