# Activation of modules, records through the client library, and an update. Each step uses another node.
VERSION=8.2.5
install() {
    from_pypi trytond==$VERSION {trytond-company,trytond-product,proteus}"==8.2.*" "psycopg[binary,pool]==3.*"
}
. "$(dirname "$0")/../common.sh"

echo test-Only-1 >password
export TRYTONPASSFILE=$PWD/password TRYTOND_DATABASE__PATH=$PWD

on_node() {
    use_node "$1"
    TRYTOND_DATABASE__URI=${URL%/*}/ "${@:2}"
}

createdb shop
on_node 0 trytond-admin -v -d shop --email ann@example.invalid --update company product --activate-dependencies
on_node 1 python journey.py write
on_node 2 trytond-admin -v -d shop --update party
on_node 0 python journey.py read
