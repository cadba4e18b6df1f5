# Migrations and a worker on each node. Every job runs once.
VERSION=0.18.0
install() {
    from_npm graphile-worker@$VERSION
}
. "$(dirname "$0")/../common.sh"

node journey.mjs
