# The migrations run on one node. Buyers on all nodes compete for a quota through the API, and an order is paid and redeemed.
VERSION=2026.8.0
install() {
    from_pypi "pretix==$VERSION"
}
. "$(dirname "$0")/../common.sh"

manage() {
    PRETIX_DATABASE_BACKEND=postgresql PRETIX_DATABASE_HOST=$PGHOST PRETIX_DATABASE_PORT=$PGPORT \
        PRETIX_DATABASE_USER=$PGUSER PRETIX_DATABASE_NAME=$PGDATABASE PRETIX_PRETIX_URL=http://testserver \
        DATA_DIR=$PWD DJANGO_SETTINGS_MODULE=pretix.settings python "$@"
}

manage -m pretix migrate
manage journey.py open
on_every_node manage journey.py buy
use_node 1
manage journey.py close
