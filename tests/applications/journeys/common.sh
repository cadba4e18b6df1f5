# Sourced by each NAME/run.sh, after it has set VERSION and defined the function `install`.
#   run.sh install DIR   installs the application into DIR, unless `install` has succeeded there in its present form
#   run.sh run DIR       continues with the rest of run.sh, in a copy of its folder; URLS lists the three nodes
# PYTHON is the interpreter of the tests.
# BLOCKED_BY names the missing feature of a journey that is known to fail.
# With OWN_NODES, the journey starts its nodes itself, and URLS is empty.
set -euo pipefail
SOURCE=$(realpath "$(dirname "$0")") DIR=${2:?folder}
export DO_NOT_TRACK=1 NO_UPDATE_NOTIFIER=1 npm_config_update_notifier=false PIP_DISABLE_PIP_VERSION_CHECK=1
cd "$DIR"

from_pypi() {
    "$PYTHON" -m venv --clear venv
    venv/bin/python -m pip install --quiet --no-compile "$@"
}

from_npm() {
    echo '{"private": true}' >package.json
    npm install --no-audit --no-fund --ignore-scripts --save-exact "$@"
}

from_conda_forge() {
    micromamba create --yes --quiet --prefix "$DIR/venv" --override-channels --channel conda-forge "$@"
}

# Only for packages that start no service. The Debian release pins their versions.
from_debian() {
    dpkg -s "$@" >/dev/null 2>&1 && return
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -qq --no-install-recommends "$@"
}

# For packages that would start a service, or install a server. Their files go to DIR/root.
unpack_debian() {
    apt-get download -qq "$1" || { apt-get update -qq && apt-get download -qq "$1"; }
    dpkg --extract "$1"_*.deb root
    rm "$1"_*.deb
}

# The same, with every dependency that the system lacks. The journey then calls overlay_usr.
unpack_with_dependencies() {
    apt-get update -qq
    apt-get download -qq $(apt-get install --simulate --reinstall --no-install-recommends "$@" | awk '/^Inst/ {print $2}')
    for package in *.deb; do
        dpkg --extract "$package" root
        rm "$package"
    done
}

# Shows the unpacked files in /usr, only to this journey.
overlay_usr() {
    mount -t overlay overlay -o "lowerdir=$DIR/root/usr:/usr" /usr
    PATH=$PATH:/usr/sbin
}

if [ "$1" = install ]; then
    wanted="$VERSION $(declare -f install)"
    if [ "$(cat installed 2>/dev/null)" != "$wanted" ]; then
        rm -f installed
        install
        echo "$wanted" >installed
    fi
    exit
fi

rm -rf work
cp -r "$SOURCE" work
cd work
read -ra NODES <<<"$URLS"
export PATH="$DIR/venv/bin:$PATH" HOME=$PWD PYTHONPATH=$PWD

# Points URL and libpq's variables to the node with this number.
use_node() {
    [[ ${NODES[$1]} =~ ^postgresql://([^@]+)@([^:]+):([0-9]+)/(.+)$ ]]
    export URL=${NODES[$1]} PGUSER=${BASH_REMATCH[1]} PGHOST=${BASH_REMATCH[2]}
    export PGPORT=${BASH_REMATCH[3]} PGDATABASE=${BASH_REMATCH[4]}
    export SQLALCHEMY_URL=${URL/postgresql:/postgresql+psycopg2:}
}
[ -z "$URLS" ] || use_node 0

# Runs a command once for each node, concurrently. NODE is the node's number.
on_every_node() {
    local node pid pids=()
    for node in "${!NODES[@]}"; do
        (use_node "$node" && NODE=$node "$@") &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do
        wait "$pid"
    done
}

# Repeats a command until it succeeds, for about three minutes.
await() {
    for _ in $(seq 360); do
        "$@" && return
        sleep 0.5
    done
    echo "gave up waiting for: $*"
    return 1
}

responds() {
    curl --silent --fail --output /dev/null "$1"
}

sql() {
    psql -XAtq -v ON_ERROR_STOP=1 "$@"
}

# Fails unless the query gives this text.
expect() {
    diff <(sql -c "$1" 2>&1) <(echo "$2")
}

exdbsql() {
    PYTHONPATH=$PROJECT "$EXDBSQL_PYTHON" -m exdbsql "$@"
}

# Kills the node with this number. The single PostgreSQL server keeps running.
kill_node() {
    local pids
    read -ra pids <<<"$NODE_PIDS"
    [ ${#pids[@]} = 0 ] || kill -KILL "${pids[$1]}"
}
