# Installation, edits, search, special pages and maintenance scripts, on changing nodes.
VERSION=1.39.17
install() {
    from_debian php-{cli,intl,mbstring,pgsql,xml}
    unpack_debian mediawiki
    unpack_debian mediawiki-classes
}
. "$(dirname "$0")/../common.sh"

export MW_INSTALL_PATH=$DIR/root/usr/share/mediawiki MW_CONFIG_FILE=$PWD/LocalSettings.php
SITE=http://127.0.0.1:8300

maintain() {
    php "$MW_INSTALL_PATH/maintenance/$1.php" "${@:2}"
}

# The first argument is a jq condition on the reply.
api() {
    curl --silent --fail-with-body --cookie jar --cookie-jar jar --output reply --data "format=json&formatversion=2&$2" \
        "${@:3}" $SITE/api.php
    jq --exit-status --raw-output "$1" reply || { cat reply >&2 && return 1; }
}

change() {
    api '.error == null' "$1" --data-urlencode "token=$token"
}

maintain install --dbtype postgres --dbserver "$PGHOST" --dbport "$PGPORT" --dbname wiki --dbuser "$PGUSER" \
    --installdbuser "$PGUSER" --confpath "$PWD" --server $SITE --scriptpath '' --pass test-Only-1234 Orchard Ann
echo '$wgDBport = getenv("PGPORT"); $wgShowExceptionDetails = true; $wgPingback = false;' >>LocalSettings.php
use_node 1
maintain update --quick
php -S ${SITE#*//} -t "$MW_INSTALL_PATH" 2>server.log &
await responds $SITE/load.php

token=$(api .query.tokens.logintoken 'action=query&meta=tokens&type=login')
api '.login.result == "Success"' 'action=login&lgname=Ann&lgpassword=test-Only-1234' --data-urlencode "lgtoken=$token"
token=$(api .query.tokens.csrftoken 'action=query&meta=tokens')
change 'action=edit&title=Template:Fruit&text=[[Category:Fruit]]'
change 'action=edit&title=Apple&text={{Fruit}} Apples ripen before [[Quince]]s.&watchlist=watch'
change 'action=edit&title=Apple&appendtext= Grüße from the [[Pear]].'
change 'action=edit&title=Pear&text={{Fruit}} Pears are sweet.'
change 'action=move&from=Pear&to=Nashi'
change 'action=delete&title=Nashi'
change 'action=undelete&title=Nashi'
change 'action=protect&title=Apple&protections=edit=sysop'
change 'action=block&user=192.0.2.7&expiry=1 day'

use_node 2
maintain runJobs
maintain updateSpecialPages
maintain rebuildall
api '[.query.search[].title] == ["Apple"]' 'action=query&list=search&srwhat=text&srsearch=ripening'
api '[.query.categorymembers[].title] == ["Apple", "Nashi"]' \
    'action=query&list=categorymembers&cmtitle=Category:Fruit&cmnamespace=0'
api '[.query.querypage.results[].title] == ["Quince"]' 'action=query&list=querypage&qppage=Wantedpages'
for page in Apple{,'&action='{history,info}} Category:Fruit Special:{RecentChanges,Watchlist,Log,Contributions/Ann} \
    Special:{AllPages,Statistics,ListUsers,ActiveUsers,BlockList,Version,WhatLinksHere/Pear,RecentChangesLinked/Apple}; do
    echo "GET $page"
    curl --silent --fail-with-body --cookie jar --output reply "$SITE/index.php?title=$page"
done
maintain dumpBackup --full --quiet | grep Grüße
