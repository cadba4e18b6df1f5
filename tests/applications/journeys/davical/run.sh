# The installer creates roles and a database. A recurring event is stored on one node, and found by its time on another.
VERSION=1.1.12
BLOCKED_BY='CREATE RULE'
install() {
    from_debian php-{cli,pgsql,xml}
    unpack_with_dependencies davical
}
. "$(dirname "$0")/../common.sh"

overlay_usr
# The installer hides the errors of some scripts.
DBAOPTS="--dbhost $PGHOST --dbport $PGPORT" /usr/share/davical/dba/create-database.sh davical secret

# The server reads only this folder. The mount is private to the journey.
mount --mkdir --bind . /etc/davical
echo '<?php $c->pg_connect[] = "dbname=davical user=davical_app host=" . getenv("PGHOST") . " port=" . getenv("PGPORT");' >config.php
serve() {
    php -S "127.0.0.1:840$NODE" -t /usr/share/davical/htdocs 2>>server.log &
    await responds "http://127.0.0.1:840$NODE/index.php"
}
on_every_node serve

# The arguments are a node, a method, a path and options for curl.
dav() {
    curl --silent --fail-with-body --user admin:secret --request "$2" "http://127.0.0.1:840$1/caldav.php/$3" "${@:4}"
}

between() {
    dav 2 REPORT admin/farm/ --header 'Depth: 1' --header 'Content-Type: text/xml' --data \
        "<calendar-query xmlns='urn:ietf:params:xml:ns:caldav'><prop xmlns='DAV:'><getetag/></prop><filter>
        <comp-filter name='VCALENDAR'><comp-filter name='VEVENT'><time-range start='$1T000000Z' end='$2T000000Z'/>
        </comp-filter></comp-filter></filter></calendar-query>" | grep -c market.ics || true
}

dav 0 MKCALENDAR admin/farm/
printf '%s\r\n' BEGIN:VCALENDAR VERSION:2.0 BEGIN:VEVENT UID:market DTSTAMP:20240101T000000Z DTSTART:20240106T080000Z \
    DTEND:20240106T120000Z 'RRULE:FREQ=MONTHLY;BYDAY=1SA' SUMMARY:Market END:VEVENT END:VCALENDAR |
    dav 1 PUT admin/farm/market.ics --header 'Content-Type: text/calendar' --data-binary @-
[ "$(between 20240302 20240303) $(between 20240303 20240401)" = '1 0' ]
dav 0 DELETE admin/farm/market.ics
echo 'The calendar works.'

# The pages for administrators write to this view.
use_node 1
PGDATABASE=davical sql -c "UPDATE dav_principal SET fullname = 'Ann' WHERE username = 'admin'"
