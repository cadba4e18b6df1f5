# synchronize, CRUD and changed entities. Each step uses another node.
VERSION=1.1.4
install() {
    from_npm typeorm@$VERSION pg@8.23.1
}
. "$(dirname "$0")/../common.sh"

node journey.js
