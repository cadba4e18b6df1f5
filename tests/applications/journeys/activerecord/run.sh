# Migrations, CRUD, a schema dump and load, fixtures and a rollback. Each step uses another node.
VERSION=6.1.7
install() {
    from_debian ruby-activerecord ruby-pg
}
. "$(dirname "$0")/../common.sh"

ruby -W0 journey.rb
