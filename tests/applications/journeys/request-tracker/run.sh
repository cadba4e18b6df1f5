# The schema is created on one node, and tickets are written on all. They are indexed, searched, validated and shredded.
VERSION=5.0.3
install() {
    unpack_with_dependencies request-tracker5 rt5-db-postgresql dbconfig-no-thanks
}
. "$(dirname "$0")/../common.sh"

overlay_usr
export RT_SITE_CONFIG=$PWD/config.pm
cat >config.pm <<'EOF'
Set($rtname, 'farm');
Set($DatabaseType, 'Pg');
Set($DatabaseHost, $ENV{PGHOST});
Set($DatabasePort, $ENV{PGPORT});
Set($DatabaseName, $ENV{PGDATABASE});
Set($DatabaseUser, $ENV{PGUSER});
Set($MailCommand, 'testfile');
Set($LogToSTDERR, 'warning');
Set($LogToSyslog, undef);
Set(%GnuPG, Enable => 0);
EOF

setup() {
    rt-setup-database-5 --dba "$PGUSER" --dba-password unused --action "$@"
}

setup schema,coredata
setup insert --datafile /usr/share/request-tracker5/etc/initialdata
on_every_node perl journey.pl write
use_node 1
rt-setup-fulltext-index-5 --dba "$PGUSER" --dba-password unused --table AttachmentsIndex --column ContentIndex --index-type GIN </dev/null
echo "Set(%FullTextSearch, Enable => 1, Indexed => 1, Table => 'AttachmentsIndex', Column => 'ContentIndex');" >>config.pm
rt-fulltext-indexer-5
use_node 2
perl journey.pl search
rt-shredder-5 --force --sqldump "$PWD/shredded.sql" --plugin "Tickets=query,Status = 'resolved'"
expect 'SELECT count(*) FROM tickets' 3
rt-validator-5 --check
