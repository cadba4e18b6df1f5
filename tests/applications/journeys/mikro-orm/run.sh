# Schema creation, CRUD, a generated migration and generated entities. Each step uses another node.
VERSION=7.2.16
install() {
    from_conda_forge nodejs=22
    from_npm @mikro-orm/{core,postgresql,migrations,entity-generator}@$VERSION
}
. "$(dirname "$0")/../common.sh"

node journey.mjs
