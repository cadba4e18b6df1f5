# Migrations on one node, collections and items on the second, and a schema snapshot on the third.
VERSION=12.4.0
install() {
    from_conda_forge nodejs=22
    PATH=$DIR/venv/bin:$PATH
    from_npm directus@$VERSION
    CXXFLAGS="-O0 -g0 -I$DIR/venv/include" LDFLAGS=-L$DIR/venv/lib npm_config_nodedir=$DIR/venv \
        npm run --prefix node_modules/isolated-vm rebuild
}
. "$(dirname "$0")/../common.sh"

SITE=http://127.0.0.1:8055
export DB_CLIENT=pg HOST=127.0.0.1 SECRET=journey TELEMETRY=false PRESSURE_LIMITER_ENABLED=false
export ADMIN_EMAIL=ann@example.com ADMIN_PASSWORD=test-Only-1
mkdir uploads extensions

# This is the `directus` command without its check for updates.
directus_on() {
    DB_CONNECTION_STRING=${NODES[$1]} node "$DIR/node_modules/@directus/api/dist/cli/run.js" "${@:2}"
}

api() {
    curl --silent --globoff --fail-with-body --output reply ${token:+--oauth2-bearer "$token"} --request "$1" \
        "$SITE/$2" ${3:+--json "$3"} || { echo "$1 $2" && cat reply && return 1; }
}

holds() {
    api GET "$1"
    jq --exit-status ".data | $2" reply || { cat reply && return 1; }
}

collection() {
    api POST collections '{"collection": "'"$1"'", "schema": {}, "meta": {}, "fields": [
        {"field": "id", "type": "integer", "schema": {"is_primary_key": true, "has_auto_increment": true}, "meta": {}},
        {"field": "name", "type": "string", "schema": {"is_unique": true}, "meta": {}}]}'
}

directus_on 0 bootstrap
directus_on 1 start &
await responds $SITE/server/ping
api POST auth/login '{"email": "ann@example.com", "password": "test-Only-1"}'
token=$(jq --raw-output .data.access_token reply)
collection dairy
collection cheese
for field in dairy:integer price:decimal notes:json made:timestamp; do
    api POST fields/cheese '{"field": "'${field%:*}'", "type": "'${field#*:}'", "schema": {}, "meta": {}}'
done
api POST fields/dairy '{"field": "cheeses", "type": "alias", "meta": {"special": ["o2m"]}}'
api POST relations '{"collection": "cheese", "field": "dairy", "related_collection": "dairy",
    "meta": {"one_field": "cheeses"}, "schema": {"on_delete": "CASCADE"}}'
api PATCH fields/cheese/price '{"type": "decimal", "schema": {"default_value": 4.5, "is_indexed": true}}'
api POST items/dairy '{"name": "Alp", "cheeses": [{"name": "Gruyère", "price": 9, "notes": ["nutty", "firm"]},
    {"name": "Tomme", "made": "2024-05-01T08:00:00Z"}]}'
api PATCH items/cheese/1 '{"price": 10}'
api POST items/cheese '{"name": "Tomme"}' && exit 1
jq --exit-status '.errors[0].extensions | .code == "RECORD_NOT_UNIQUE" and .field == "name"' reply
holds 'items/dairy?fields=*.*&sort=cheeses.name' '.[0].cheeses | map(.name) == ["Gruyère", "Tomme"]'
holds 'items/cheese?search=gruy&fields=count(notes)&filter[dairy][name][_icontains]=al' '. == [{notes_count: 2}]'
holds 'items/cheese?filter[year(made)][_eq]=2024' 'map(.name) == ["Tomme"]'
holds 'items/cheese?aggregate[sum]=price&groupBy=dairy' '.[0].sum.price | tonumber == 14.5'
holds 'revisions?filter[collection][_eq]=cheese' 'length == 3'
api POST graphql '{"query": "{dairy {cheeses_func {count}}}"}'
grep '"count":2' reply
api DELETE items/dairy/1
holds items/cheese '. == []'

directus_on 2 schema snapshot --yes before.yaml
api DELETE collections/cheese
directus_on 2 schema apply --yes before.yaml
directus_on 0 schema snapshot --yes after.yaml
diff before.yaml after.yaml
