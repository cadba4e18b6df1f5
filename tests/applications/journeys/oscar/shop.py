"""Runs Oscar's own code. Each line of the input has libpq's variables, a function's name and its arguments."""

import json
import os
import sys
from decimal import Decimal

import django
from django.db import connection, transaction

django.setup()
from oscar.test import factories


def add_product(title, in_stock):
    product = factories.create_product(upc=title, title=title, price=Decimal("9.99"), num_in_stock=in_stock)
    product.stockrecords.update(num_allocated=0)


def sell(title, quantity, email, ships):
    product = factories.Product.objects.get(upc=title)
    basket = factories.Basket.objects.create()
    basket.strategy = factories.Default()
    basket.add_product(product, quantity)
    factories.create_order(basket=basket, guest_email=email)
    if ships:
        with transaction.atomic():
            product.stockrecords.select_for_update().get().consume_allocation(quantity)


def describe(title, description):
    product = factories.Product.objects.get(upc=title)
    product.description = description
    product.save()


for line in sys.stdin:
    variables, name, *arguments = json.loads(line)
    os.environ.update(variables)
    globals()[name](*arguments)
    connection.close()
    print("done", flush=True)
