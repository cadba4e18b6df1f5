"""A JSON interface to the entries."""

from django.forms import modelform_factory
from django.http import JsonResponse
from django.shortcuts import get_object_or_404
from django.views.decorators.http import require_GET, require_http_methods

from guestbook.failover import with_failover
from guestbook.models import Entry

PAGE_SIZE = 100

EntryForm = modelform_factory(Entry, fields=["text"])


@require_GET
@with_failover
def list_entries(request):
    return JsonResponse(dict(Entry.objects.order_by("-created").values_list("slug", "text")[:PAGE_SIZE]))


@require_http_methods(["GET", "PUT"])
@with_failover
def one_entry(request, slug):
    if request.method == "GET":
        return JsonResponse({slug: get_object_or_404(Entry, slug=slug).text})
    form = EntryForm({"text": request.body.decode(errors="replace")})
    if not form.is_valid():
        return JsonResponse(form.errors, status=400)
    entry, created = Entry.objects.update_or_create(slug=slug, defaults=form.cleaned_data)
    return JsonResponse({entry.slug: entry.text}, status=201 if created else 200)
