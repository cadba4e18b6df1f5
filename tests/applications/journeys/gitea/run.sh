# Migrations, the API, pages and the consistency check. Migration, server and check use different nodes.
VERSION=1.25.5
install() {
    from_conda_forge gitea=$VERSION
}
. "$(dirname "$0")/../common.sh"

SITE=http://127.0.0.1:3300
chown -R nobody .

# Gitea does not run as root, so it needs a role with a password.
psql --quiet --command "CREATE USER gitea SUPERUSER PASSWORD 'test-Only-2'"
gitea_on() {
    use_node "$1"
    sed "s/^HOST = .*/HOST = $PGHOST:$PGPORT\nNAME = $PGDATABASE\nUSER = gitea\nPASSWD = test-Only-2/" app.ini >"node$1.ini"
    chown nobody "node$1.ini"
    setpriv --reuid=nobody --regid=nogroup --clear-groups env USER=nobody GITEA_WORK_DIR="$PWD" \
        gitea --config "$PWD/node$1.ini" "${@:2}"
}

api() {
    echo "$1 $2"
    curl --silent --fail-with-body --output reply --user ann:test-Only-1 --request "$1" "$SITE/api/v1$2" \
        ${3:+--json "$3"}
}

gitea_on 0 migrate
gitea_on 0 admin user create --admin --username ann --password test-Only-1 --email ann@example.invalid \
    --must-change-password=false
gitea_on 1 web &
await responds $SITE/api/healthz

SHED=/repos/ann/shed
api POST /user/repos '{"name":"shed","auto_init":true,"default_branch":"main"}'
api POST /orgs '{"username":"club"}'
api POST /orgs/club/teams '{"name":"crew","permission":"write","units":["repo.code"]}'
api POST $SHED/labels '{"name":"leak","color":"#aa0000"}'
api POST $SHED/milestones '{"title":"spring"}'
api POST $SHED/issues '{"title":"Roof leaks","body":"über @ann","labels":[1],"milestone":1,"assignees":["ann"]}'
api POST $SHED/issues '{"title":"Door squeaks"}'
api POST $SHED/issues/1/comments '{"body":"see #2"}'
api POST $SHED/issues/1/reactions '{"content":"+1"}'
api POST $SHED/issues/1/times '{"time":600}'
api PATCH $SHED/issues/2 '{"state":"closed"}'
api PUT /user/starred/ann/shed
api PUT $SHED/topics '{"topics":["wood"]}'
api POST $SHED/contents/a.txt '{"content":"aGk=","new_branch":"fix"}'
await api POST $SHED/pulls '{"title":"Fix","head":"fix","base":"main"}'
api POST $SHED/pulls/3/reviews '{"event":"COMMENT","body":"fine"}'
await api POST $SHED/pulls/3/merge '{"Do":"merge"}'
api POST $SHED/releases '{"tag_name":"v1","name":"one"}'
api POST $SHED/forks '{"organization":"club"}'
api GET '/repos/issues/search?q=roof'
grep -q 'Roof leaks' reply
for path in /users/ann/{heatmap,activities/feeds} '/repos/search?q=sh' /notifications '/topics/search?q=wo'; do
    api GET "$path"
done

curl --silent --output /dev/null --cookie-jar jar --data 'user_name=ann&password=test-Only-1' $SITE/user/login
for page in /{,issues,pulls,milestones,explore/repos,explore/users,ann,'ann?tab=activity',club,ann/shed} \
    /ann/shed/{issues,issues/1,pulls/3,milestones,labels,activity,releases,branches,projects,actions} \
    '/ann/shed/issues?sort=nearduedate' /-/admin{,/users,/repos,/emails,/self_check,/monitor/stats,/packages}; do
    echo "GET $page"
    [ "$(curl --silent --cookie jar --output /dev/null --write-out '%{http_code}' "$SITE$page")" = 200 ]
done
api DELETE /repos/club/shed
gitea_on 2 doctor check --run check-db-consistency --run check-db-version
