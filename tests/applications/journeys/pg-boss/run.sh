# Its schema, and a worker on each node.
VERSION=12.38.1
install() {
    from_npm pg-boss@$VERSION
}
. "$(dirname "$0")/../common.sh"

node journey.mjs
