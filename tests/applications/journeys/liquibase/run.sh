# Updates, rollbacks, a generated changelog and a comparison of two databases, on changing nodes.
VERSION=4.28.1
install() {
    from_debian default-jre-headless
    from_npm liquibase@$VERSION
}
. "$(dirname "$0")/../common.sh"

liquibase_on() {
    use_node "$1"
    bash "$DIR/node_modules/liquibase/dist/liquibase/liquibase" --show-banner=false "${@:2}" \
        --url "jdbc:postgresql://$PGHOST:$PGPORT/${DATABASE:-$PGDATABASE}" --username "$PGUSER"
}

export LIQUIBASE_COMMAND_CHANGELOG_FILE=changelog.yaml JAVA_OPTS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'
liquibase_on 0 update
expect 'SELECT * FROM fleet' 'Zoë|Tern|7.50'
liquibase_on 1 rollback --tag first
expect 'SELECT name FROM boat' Tern
liquibase_on 2 update
expect 'SELECT count(*) FROM databasechangelog' 4

liquibase_on 0 generate-changelog --changelog-file generated.xml
sql -c 'CREATE DATABASE copy'
DATABASE=copy liquibase_on 1 update --changelog-file generated.xml
diff <(sql -c '\d boat' -c '\d skipper' -c '\sv fleet') <(sql -c '\d boat' -c '\d skipper' -c '\sv fleet' copy)
sql -c 'DROP INDEX boat_skipper' copy
DATABASE=copy liquibase_on 2 diff --reference-url "jdbc:postgresql://$PGHOST:$PGPORT/$PGDATABASE" \
    --reference-username "$PGUSER" | tee differences
diff <(grep -E '^(Missing|Unexpected|Changed)' differences | grep -vE 'NONE|Catalog') <(echo 'Missing Index(s): ')
DATABASE=copy liquibase_on 0 drop-all
PGDATABASE=copy expect "SELECT count(*) FROM pg_class WHERE relnamespace = 'public'::regnamespace" 0
