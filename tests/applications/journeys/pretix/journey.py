"""Uses the REST API of pretix in one of three steps."""

import sys

import django

django.setup()

from django.test import Client
from pretix.base.models import Organizer, TeamAPIToken

EVENT = "events/fair/"


def api(path, body=None, statuses=(200, 201)):
    client = Client(headers={"Authorization": f"Token {TeamAPIToken.objects.get().token}"})
    url = f"/api/v1/organizers/farm/{path}"
    reply = client.get(url) if body is None else client.post(url, body, content_type="application/json")
    assert reply.status_code in statuses, reply.content
    return reply.json()


if sys.argv[1] == "open":
    farm = Organizer.objects.create(name="Farm", slug="farm")
    team = farm.teams.create(all_events=True, all_event_permissions=True, all_organizer_permissions=True)
    team.tokens.create(name="journey")
    api("events/", {"name": {"en": "Fair"}, "slug": "fair", "currency": "EUR", "date_from": "2099-05-01T10:00:00Z"})
    item = api(f"{EVENT}items/", {"name": {"en": "Entry"}, "default_price": "4.50", "admission": True})
    api(f"{EVENT}quotas/", {"name": "Barn", "size": 7, "items": [item["id"]]})
elif sys.argv[1] == "buy":
    (item,) = api(f"{EVENT}items/")["results"]
    order = {"email": "ann@example.org", "payment_provider": "manual", "positions": [{"item": item["id"]}]}
    for _ in range(4):
        api(f"{EVENT}orders/", order, (201, 400, 409))
else:
    orders = api(f"{EVENT}orders/?search=ANN&ordering=-datetime")["results"]
    assert len(orders) == 7
    assert api(f"{EVENT}orders/{orders[0]['code']}/mark_paid/", {})["status"] == "p"
    (quota,) = api(f"{EVENT}quotas/")["results"]
    left = api(f"{EVENT}quotas/{quota['id']}/availability/")
    assert (left["paid_orders"], left["pending_orders"], left["available_number"]) == (1, 6, 0)
    gate = api(f"{EVENT}checkinlists/", {"name": "Gate", "all_products": True})["id"]
    api(f"{EVENT}checkinlists/{gate}/positions/{orders[0]['positions'][0]['id']}/redeem/", {})
    assert api(f"{EVENT}checkinlists/{gate}/status/")["checkin_count"] == 1
