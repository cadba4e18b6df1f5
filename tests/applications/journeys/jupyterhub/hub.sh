# Starts, calls and stops the hub.
PATH=$DIR/node_modules/.bin:$PATH
API=http://127.0.0.1:8000/hub/api

api() {
    echo "$1 $2" >&2
    curl --silent --fail-with-body --output reply --header "Authorization: token $TOKEN" --request "$1" "$API$2" \
        ${3:+--json "$3"}
}

start() {
    jupyterhub &
    await responds $API/
}

start_on() {
    use_node "$1"
    start
}

stop() {
    api POST /shutdown '{"proxy":true}'
    wait
}
