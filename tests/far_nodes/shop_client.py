"""Runs the requests of the Django shop in `benchmarks/shop`. It has few products, so that checkouts meet."""

import sys
from pathlib import Path

import django
import psycopg
from django.conf import settings
from django.contrib.sessions.backends.base import UpdateError
from django.core.management import call_command
from django.db import Error, connection

STOCK, ORDERS = 1_000_000, 300
PAGES = "product_list", "product_detail", "order_history", "search", "monthly_report", "bestsellers"
CHANGES = *["checkout"] * 5, "edit_profile", "add_favorite", "record_events", "close_account", "add_to_cart"
"""`reprice` is left out, because it overwrites the stock without a lock."""
INVARIANTS = {
    "the stock differs from the sales": f"""
        SELECT id, stock FROM shop_product p WHERE stock <> {STOCK} - (
            SELECT coalesce(sum(quantity), 0) FROM shop_orderline WHERE product_id = p.id AND order_id > {ORDERS})""",
    "an order differs from its lines": f"""
        SELECT id, total FROM shop_order o WHERE id > {ORDERS}
        AND total IS DISTINCT FROM (SELECT sum(price * quantity) FROM shop_orderline WHERE order_id = o.id)""",
    "a line has no order": "SELECT order_id FROM shop_orderline EXCEPT SELECT id FROM shop_order",
    "an order has no customer": "SELECT customer_id FROM shop_order EXCEPT SELECT id FROM shop_customer",
    "a favorite is repeated": "SELECT customer_id + 0, product_id FROM shop_favorite GROUP BY 1, 2 HAVING count(*) > 1",
}


def set_up(port, options=""):
    """Configure Django for one node. A process can do so only once."""
    sys.path.append(str(Path(__file__).resolve().parents[2] / "benchmarks"))
    address = {"HOST": "127.0.0.1", "PORT": port, "NAME": "exdb", "USER": "exdb", "OPTIONS": {"options": options}}
    settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **address}},
        INSTALLED_APPS=["django.contrib.sessions", "shop"],
        DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
        SECRET_KEY="test",
    )
    django.setup()
    from shop import data

    data.PRODUCTS, data.CUSTOMERS, data.ORDERS, data.REVIEWS = 50, 400, ORDERS, 200


def install():
    from shop import data, models

    call_command("migrate", run_syncdb=True, verbosity=0)
    data.load()
    models.Product.objects.update(stock=STOCK)


def request(names, client):
    from shop import views

    name = client.random.choice(names)
    with client.event("shop page" if name in PAGES else "shop change", way=name) as event:
        try:
            answer = getattr(views, name)(client.random)
        except (Error, UpdateError) as error:
            connection.close()
            raise _driver_error(error) from None
        if name == "checkout":
            event.kind, event.order = "checkout", answer[0]


def _driver_error(error):
    """Return psycopg's error, which Django wraps, and which its sessions wrap again."""
    cause = error
    while cause and not isinstance(cause, psycopg.Error):
        cause = cause.__cause__ or cause.__context__
    return cause or error


if __name__ == "__main__":
    set_up(int(sys.argv[1]))
    install()
