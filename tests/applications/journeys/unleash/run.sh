# Migrations, flags, metrics and reports. The server then restarts on another node.
VERSION=6.10.1
install() {
    from_npm unleash-server@$VERSION
}
. "$(dirname "$0")/../common.sh"

export CHECK_VERSION=false SEND_TELEMETRY=false
node journey.mjs write
use_node 1
node journey.mjs read
