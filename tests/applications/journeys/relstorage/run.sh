# ZODB with a writer on each node. Its blobs are large objects.
VERSION=4.3.0
install() {
    from_pypi relstorage==$VERSION psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

python objects.py
