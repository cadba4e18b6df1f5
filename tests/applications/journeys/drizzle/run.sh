# generate, migrate, CRUD, push (which must see no change) and pull. Each step uses another node.
VERSION=0.45.4
install() {
    from_npm drizzle-orm@$VERSION drizzle-kit@0.31.11 pg@8.23.1
}
. "$(dirname "$0")/../common.sh"

PATH=$DIR/node_modules/.bin:$PATH
drizzle-kit generate
node journey.js
use_node 1
drizzle-kit push --verbose --force 2>&1 | tee push.log
grep 'No changes detected' push.log
use_node 2
OUT=./pulled drizzle-kit pull
grep hive_kg pulled/schema.ts
