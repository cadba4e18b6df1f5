"""Sends requests without retries until standard input closes, and prints what happened as JSON.

The arguments are a connection string, and the guide's settings for Django and for psycopg's pool. Each kind of client
has a busy thread and one that pauses for up to 3 s, so that connections also grow old while they are idle.
"""

import json
import random
import sys
import threading
import time
from collections import Counter
from wsgiref.util import setup_testing_defaults

import django
from django.conf import settings
from django.core.handlers.wsgi import WSGIHandler
from django.db import connections, transaction
from django.http import HttpResponse
from django.urls import path
from psycopg.conninfo import conninfo_to_dict
from psycopg_pool import ConnectionPool


def greet(cursor, client: str) -> None:
    cursor.execute("INSERT INTO greetings (text) VALUES (%s) RETURNING id", [client])
    (key,) = cursor.fetchone()
    time.sleep(0.02)
    cursor.execute("SELECT text FROM greetings WHERE id = %s FOR UPDATE", [key])
    assert cursor.fetchone() == (client,)


def view(request, alias: str) -> HttpResponse:
    with transaction.atomic(using=alias), connections[alias].cursor() as cursor:
        greet(cursor, alias)
    with connections[alias].cursor() as cursor:
        cursor.execute("UPDATE greetings SET text = text WHERE id = 1")  # All Django clients contend for this row.
    return HttpResponse()


urlpatterns = [path("<alias>", view)]


def main(target: str, for_django: str, for_pool: str) -> None:
    options = conninfo_to_dict(target)
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
    databases = {"default": database, "persistent": database | eval(f"dict({for_django})")}
    settings.configure(DATABASES=databases, ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], DEBUG_PROPAGATE_EXCEPTIONS=True)
    django.setup()
    handler, pool = WSGIHandler(), ConnectionPool(target, open=True, **eval(f"dict({for_pool})"))
    done, failures, longest_s, end = [], [], Counter(), threading.Event()

    def request(client: str) -> None:
        if client == "pool":
            with pool.connection() as connection:
                return greet(connection.cursor(), client)
        environment = {"PATH_INFO": f"/{client}"}
        setup_testing_defaults(environment)
        response = handler(environment, lambda status, headers: None)
        response.close()
        assert response.status_code == 200
        return None

    def work(client: str, pause_s: float) -> None:
        pauses = random.Random(client)
        while not end.wait(pauses.uniform(0, pause_s)):
            started = time.monotonic()
            try:
                request(client)
                done.append(client)
            except Exception as error:  # noqa: BLE001 - the test reports it
                failures.append(f"{time.strftime('%T')} {client}: {error!r}")
            longest_s[client] = max(longest_s[client], round(time.monotonic() - started, 2))

    clients = ("default", "persistent", "pool")
    threads = [threading.Thread(target=work, args=(client, pause_s)) for client in clients for pause_s in (0.1, 3)]
    for thread in threads:
        thread.start()
    print("started", flush=True)
    sys.stdin.read()
    end.set()
    for thread in threads:
        thread.join()
    pool.close()
    print(json.dumps({"done": Counter(done), "failures": failures, "longest_s": longest_s}))


if __name__ == "__main__":
    main(*sys.argv[1:])
