"""The journey of Wagtail."""

from django.contrib.auth.models import User
from django.test import Client
from home.models import HomePage
from wagtail.models import Page
from wagtail.search.query import Phrase, PlainText

PAGES = {"otters": "All about otters", "badgers": "All about badgers", "herons": "Herons that eat like otters"}
REPORTS = ("site-history", "aging-pages", "page-types-usage")


def publish(node):
    slug = list(PAGES)[node]
    client = Client()
    client.force_login(User.objects.create_superuser(f"editor{node}"))
    home = HomePage.objects.get(depth=2)
    form = {"title": PAGES[slug], "slug": slug, "action-publish": "1"}
    assert client.post(f"/admin/pages/add/home/homepage/{home.id}/", form).status_code == 302
    assert client.get(f"/{slug}/").status_code == 200
    page = Page.objects.get(slug=slug)
    paths = ["", "images/", "users/", f"pages/{home.id}/", f"pages/{page.id}/edit/", f"pages/{page.id}/history/"]
    for path in (*paths, *(f"reports/{name}/" for name in REPORTS)):
        assert client.get(f"/admin/{path}").status_code == 200, path
    assert PAGES[slug] in client.get(f"/admin/pages/search/?q={slug[:4]}").text


def slugs(results):
    return sorted(page.slug for page in results)


def search():
    live = Page.objects.live()
    assert slugs(live.search("otter")) == ["herons", "otters"]
    assert slugs(live.search("badger heron", operator="or")) == ["badgers", "herons"]
    assert slugs(live.search(Phrase("eating like otters"))) == ["herons"]
    assert slugs(live.search(PlainText("otters") & ~PlainText("herons"))) == ["otters"]
    assert slugs(live.autocomplete("bad")) == ["badgers"]
    assert "All about otters" in Client().get("/search/?query=otters").text
