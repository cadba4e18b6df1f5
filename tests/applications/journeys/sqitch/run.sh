# Changes are deployed, verified, reworked and reverted, on changing nodes.
VERSION=1.3.1
install() {
    from_debian sqitch libdbd-pg-perl
}
. "$(dirname "$0")/../common.sh"

export SQITCH_FULLNAME=Ann SQITCH_EMAIL=ann@example.invalid TZ=UTC

sqitch_on() {
    use_node "$1"
    SQITCH_TARGET=db:$URL sqitch "${@:2}"
}

# Arguments: the name, the scripts that deploy, revert and verify the change, and options of `sqitch add`.
add() {
    sqitch add "$1" --note "Add $1" "${@:5}"
    echo "BEGIN; $2; COMMIT;" >"deploy/$1.sql"
    echo "BEGIN; $3; COMMIT;" >"revert/$1.sql"
    echo "BEGIN; $4; ROLLBACK;" >"verify/$1.sql"
}

sqitch init farm --engine pg
add schema 'CREATE SCHEMA farm' 'DROP SCHEMA farm' "SELECT pg_catalog.has_schema_privilege('farm', 'usage')"
add hive 'CREATE TABLE farm.hive (id serial PRIMARY KEY, kg int)' 'DROP TABLE farm.hive' \
    'SELECT id, kg FROM farm.hive WHERE false' --requires schema
add total "CREATE OR REPLACE FUNCTION farm.total() RETURNS bigint LANGUAGE sql AS 'SELECT sum(kg) FROM farm.hive'" \
    'DROP FUNCTION farm.total()' "SELECT has_function_privilege('farm.total()', 'execute')" --requires hive
sqitch tag v1 --note 'First release'
sqitch_on 0 deploy --verify
sqitch_on 1 status --show-tags --show-changes | grep 'Nothing to deploy'
sql -c 'INSERT INTO farm.hive (kg) VALUES (2), (3)'

sqitch rework total --note 'Count in grams'
sed -i 's/sum(kg)/1000 * sum(kg)/' deploy/total.sql
sqitch_on 2 deploy
expect 'SELECT farm.total()' 5000
sqitch_on 0 verify
sqitch_on 1 revert -y --to @v1
expect 'SELECT farm.total()' 5
sqitch_on 2 rebase -y --onto @ROOT
sqitch_on 0 upgrade

add broken 'CREATE TABLE farm.lost (id int); SELECT 1 / 0' 'DROP TABLE farm.lost' 'SELECT 1'
sqitch_on 0 deploy && exit 1
sqitch_on 1 log --event fail | grep 'Add broken'
sqitch_on 1 log --change-pattern '^bro' | grep 'Add broken'
sqitch_on 2 revert -y
expect 'SELECT event, count(*) FROM sqitch.events GROUP BY 1 ORDER BY 1' $'deploy|7\nfail|1\nrevert|7'
expect "SELECT to_regnamespace('farm') IS NULL" t
