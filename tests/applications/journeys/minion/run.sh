# Jobs are queued on one node, workers on all nodes run each of them once, and the migrations are undone and repeated.
VERSION=10.25
install() {
    from_debian libminion-perl libmojo-pg-perl
}
. "$(dirname "$0")/../common.sh"

perl journey.pl enqueue
on_every_node perl journey.pl work
use_node 2
perl journey.pl check
