# pgTAP is loaded as plain SQL on one node. The others run its assertions.
VERSION=1.2.0
install() {
    unpack_debian postgresql-15-pgtap
}
. "$(dirname "$0")/../common.sh"

sql --file "$DIR/root/usr/share/postgresql/15/extension/pgtap--$VERSION.sql" --file schema.sql
for node in 1 2; do
    use_node $node
    sql --file assertions.sql | tee results
    [ "$(grep -c '^ok' results)" = 12 ]
done
