# sync, CRUD, findOrCreate and enums. Each step uses another node.
VERSION=6.37.8
install() {
    from_npm sequelize@$VERSION pg@8.23.1
}
. "$(dirname "$0")/../common.sh"

node journey.js
