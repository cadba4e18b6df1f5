# Migrations, builds and the REST API. The master moves to another node between two builds.
VERSION=4.3.0
install() {
    from_pypi buildbot{,-worker,-www}==$VERSION psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

API=http://127.0.0.1:8010/api/v2

holds() {
    curl --silent --fail --output reply "$API/$1" && jq --exit-status "$2" reply
}

buildbot create-master --db "$SQLALCHEMY_URL" .
buildbot upgrade-master .
buildbot-worker create-worker --maxdelay 2 worker 127.0.0.1:9989 oven journey
buildbot-worker start --nodaemon worker &
for node in 1 2; do
    use_node $node
    buildbot start --nodaemon . &
    master=$!
    await holds schedulers '.schedulers[0].master.active'
    buildbot sendchange --master 127.0.0.1:9989 --auth change:journey --who Zoë --vc git --revision "r$node" \
        --property flour:rye recipe.txt
    await holds 'buildsets?complete=true&results=0' ".meta.total == $node"
    holds 'builders/bake/builds?order=-number&limit=1&property=flour' '.builds[0].properties.flour[0] == "rye"'
    holds "builders/1/builds/$node/changes" ".changes | map([.author, .revision]) == [[\"Zoë\", \"r$node\"]]"
    holds builds/1/steps/count/logs/stdio/contents '[.logchunks[].content] | add | contains("o20000")'
    holds workers '.workers[0].configured_on | length == 2'
    kill $master
    wait $master
done
use_node 0
expect 'SELECT count(*) FROM builds WHERE results = 0' 4
! grep -A30 Traceback twistd.log
