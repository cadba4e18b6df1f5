# Introspection, nested queries and mutations, on changing nodes.
VERSION=4.14.1
install() {
    from_npm postgraphile@$VERSION
}
. "$(dirname "$0")/../common.sh"

sql --file schema.sql
node journey.mjs
