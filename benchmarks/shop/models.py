"""The tables of the shop."""

from django.db import models


class Category(models.Model):
    name = models.CharField(max_length=60)
    slug = models.SlugField(unique=True)


class Brand(models.Model):
    name = models.CharField(max_length=60)
    country = models.CharField(max_length=2)


class Tag(models.Model):
    name = models.CharField(max_length=40, unique=True)


class Product(models.Model):
    category = models.ForeignKey(Category, models.PROTECT, related_name="products")
    brand = models.ForeignKey(Brand, models.SET_NULL, null=True, related_name="products")
    tags = models.ManyToManyField(Tag, related_name="products")
    sku = models.CharField(max_length=20, unique=True)
    name = models.CharField(max_length=120)
    description = models.TextField()
    price = models.DecimalField(max_digits=9, decimal_places=2)
    stock = models.PositiveIntegerField()
    attributes = models.JSONField(default=dict)
    is_active = models.BooleanField(default=True)
    added = models.DateTimeField(db_index=True)


class Customer(models.Model):
    email = models.EmailField(unique=True)
    name = models.CharField(max_length=80)
    city = models.CharField(max_length=60)
    preferences = models.JSONField(default=dict)
    joined = models.DateTimeField()


class Order(models.Model):
    customer = models.ForeignKey(Customer, models.CASCADE, related_name="orders")
    reference = models.UUIDField(unique=True)
    status = models.CharField(max_length=10, db_index=True)
    total = models.DecimalField(max_digits=11, decimal_places=2)
    address = models.JSONField()
    placed = models.DateTimeField(db_index=True)


class OrderLine(models.Model):
    order = models.ForeignKey(Order, models.CASCADE, related_name="lines")
    product = models.ForeignKey(Product, models.PROTECT, related_name="lines")
    quantity = models.PositiveSmallIntegerField()
    price = models.DecimalField(max_digits=9, decimal_places=2)


class Review(models.Model):
    product = models.ForeignKey(Product, models.CASCADE, related_name="reviews")
    customer = models.ForeignKey(Customer, models.CASCADE, related_name="reviews")
    rating = models.PositiveSmallIntegerField()
    text = models.TextField()
    written = models.DateTimeField()


class Favorite(models.Model):
    customer = models.ForeignKey(Customer, models.CASCADE, related_name="favorites")
    product = models.ForeignKey(Product, models.CASCADE, related_name="favorites")
    saved = models.DateTimeField()

    class Meta:
        constraints = (models.UniqueConstraint(fields=["customer", "product"], name="one_favorite"),)


class Event(models.Model):
    customer = models.ForeignKey(Customer, models.SET_NULL, null=True, related_name="events")
    kind = models.CharField(max_length=20)
    details = models.JSONField()
    happened = models.DateTimeField(db_index=True)
