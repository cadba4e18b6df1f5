# The monitor shows running, waiting and blocking queries in a terminal, and cancels one.
VERSION=3.6.2
install() {
    from_debian tmux
    from_pypi pg_activity==$VERSION 'psycopg[binary]==3.3.11'
}
. "$(dirname "$0")/../common.sh"

terminal() {
    tmux -S "$PWD/terminal" "$@"
}

shows() {
    terminal capture-pane -p >screen
    grep -q 'exited with' screen && cat screen && exit 1
    grep -E "$1" screen
}

sql -c 'CREATE TABLE till (id int PRIMARY KEY, coins int)' -c 'INSERT INTO till VALUES (1, 0)'
for node in 1 2; do
    use_node $node
    sql -c BEGIN -c 'UPDATE till SET coins = -1' -c 'SELECT pg_sleep(600)' 2>holder &
    await expect "SELECT state FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(600)'" active
    sql -c BEGIN -c 'UPDATE till SET coins = coins + 1' -c COMMIT &
    waiter=$!
    terminal new-session -d -x 220 -y 50 "pg_activity $URL || { echo exited with \$?; sleep 600; }"
    await shows 'active +SELECT pg_sleep'
    await shows 'Sessions: [3-9]/'
    cat screen
    terminal send-keys 2
    await shows 'WAITING QUERIES'
    await shows 'Lock .*UPDATE till'
    terminal send-keys 3
    await shows 'BLOCKING QUERIES'
    await shows 'Lock .*SELECT pg_sleep'
    terminal send-keys j C
    await shows 'Confirm cancel'
    terminal send-keys y
    await grep 'canceling statement' holder
    wait $waiter
    terminal kill-server
    expect 'SELECT coins FROM till' $node
done
