"""The tables of examples/orders."""

from django.db import models


class Order(models.Model):
    item = models.TextField()

    class Meta:
        db_table = "orders"


class Job(models.Model):
    order = models.ForeignKey(Order, models.PROTECT)

    class Meta:
        db_table = "jobs"


class Invoice(models.Model):
    order = models.ForeignKey(Order, models.PROTECT)

    class Meta:
        db_table = "invoices"
