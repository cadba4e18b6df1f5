"""The requests of examples/orders."""

from django.db import connection, transaction
from django.http import JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import path

from orders.models import Job, Order


@transaction.atomic
def place_order(request):
    order = Order.objects.create(item=request.GET["item"])
    Job.objects.create(order=order)
    connection.cursor().execute("NOTIFY jobs")
    return JsonResponse({"id": order.id})


def show_order(request, order_id):
    return JsonResponse({"item": get_object_or_404(Order, id=order_id).item})


def ready(request):
    Order.objects.exists()
    return JsonResponse("ready", safe=False)


urlpatterns = [path("orders", place_order), path("orders/<int:order_id>", show_order), path("ready", ready)]
