# The database as broker, result store and schedule. Producer, worker and scheduler use different nodes.
VERSION=5.7.0
install() {
    from_pypi celery==$VERSION django==5.2.20 django-celery-beat==2.9.0 django-celery-results==2.6.0 \
        sqlalchemy==2.1.10 psycopg2-binary==2.9.13
}
. "$(dirname "$0")/../common.sh"

export DJANGO_SETTINGS_MODULE=conf
django-admin migrate
django-admin shell -c '
from django_celery_beat.models import *
every, night = IntervalSchedule.objects, CrontabSchedule.objects
PeriodicTask.objects.create(name="t", task="jobs.tick", interval=every.create(every=2, period="seconds"))
PeriodicTask.objects.create(name="c", task="jobs.tick", crontab=night.create(hour="4", timezone="Europe/Oslo"))'
for BACKEND in "" django-db; do
    export BACKEND
    use_node 0
    python -c 'import django, jobs; django.setup(); jobs.add.delay(0, 0).state'
    celery -A jobs worker -P solo --without-mingle --without-gossip &
    use_node 1
    python -c 'import django, jobs; django.setup()
assert [result.get(120) for result in [jobs.add.delay(n, 1) for n in range(10)]] == list(range(1, 11))'
    [ -n "$BACKEND" ] || { kill $! && wait $! || true; }
done
use_node 2
celery -A jobs beat -S django &
await test -e ticked
