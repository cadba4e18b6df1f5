"""The requests of the shop. Each draws its arguments from a generator and returns what its page would show."""

from datetime import timedelta
from random import Random
from uuid import UUID

from django.contrib.sessions.backends.db import SessionStore
from django.core.paginator import Paginator
from django.db import transaction
from django.db.models import Avg, Count, F, Q, Sum
from django.db.models.functions import TruncMonth

from shop import data
from shop.models import Customer, Event, Favorite, Order, OrderLine, Product


def _any_customer(random: Random) -> int:
    """Return a customer of the first half. `close_account` deletes those of the second half."""
    return random.randint(1, data.CUSTOMERS // 2)


def product_list(random: Random) -> object:
    products = (
        Product.objects.filter(category__slug=f"category-{random.randrange(data.CATEGORIES)}", is_active=True)
        .select_related("category", "brand")
        .prefetch_related("tags")
        .order_by(random.choice(["price", "-price", "-added"]), "id")
    )
    page = Paginator(products, 25).get_page(random.randint(1, 4))
    rows = [(one.name, one.price, one.brand.name, sorted(tag.name for tag in one.tags.all())) for one in page]
    return page.paginator.count, rows


def product_detail(random: Random) -> object:
    product = Product.objects.select_related("category", "brand").get(sku=f"SKU-{random.randrange(data.PRODUCTS):06}")
    reviews = product.reviews.select_related("customer").order_by("-written", "id")[:5]
    return (
        (product.name, product.category.name, product.attributes, product.added),
        sorted(product.tags.values_list("name", flat=True)),
        product.reviews.aggregate(Avg("rating"), Count("id")),
        [(review.customer.name, review.rating, review.text) for review in reviews],
    )


def order_history(random: Random) -> object:
    orders = Order.objects.filter(customer=_any_customer(random)).prefetch_related("lines__product")
    return [
        (order.reference, order.placed, order.total, sorted(line.product.name for line in order.lines.all()))
        for order in orders.order_by("-placed", "id")[:10]
    ]


def search(random: Random) -> object:
    word = random.choice(data.ARTICLES + data.MATERIALS)
    found = Product.objects.filter(Q(name__icontains=word) | Q(brand__name__icontains=word), is_active=True)
    if random.random() < 0.5:
        found = found.filter(attributes__color=random.choice(data.COLORS))
    if random.random() < 0.5:
        found = found.filter(price__lte=data.money(random))
    return found.count(), list(found.order_by("-added", "id").values_list("sku", "name", "price")[:20])


@transaction.atomic
def checkout(random: Random) -> object:
    customer = Customer.objects.get(pk=_any_customer(random))
    cart = {random.randint(1, data.PRODUCTS): random.randint(1, 3) for _ in range(random.randint(1, 5))}
    products = list(Product.objects.select_for_update().filter(pk__in=cart).order_by("pk"))
    order = customer.orders.create(
        reference=UUID(int=random.getrandbits(128)),
        status="paid",
        total=sum(product.price * cart[product.pk] for product in products),
        address=data.address(random),
        placed=data.moment(random),
    )
    for product in products:
        order.lines.create(product=product, quantity=cart[product.pk], price=product.price)
        Product.objects.filter(pk=product.pk).update(stock=F("stock") - cart[product.pk])
    return order.pk, order.total


def edit_profile(random: Random) -> object:
    customer = Customer.objects.get(pk=_any_customer(random))
    before = customer.city, dict(customer.preferences)
    customer.city = random.choice(data.CITIES)
    customer.preferences["color"] = random.choice(data.COLORS)
    customer.save()
    return before


def add_favorite(random: Random) -> object:
    favorite, is_new = Favorite.objects.get_or_create(
        customer_id=random.randint(1, 13), product_id=random.randint(1, 13), defaults={"saved": data.moment(random)}
    )
    return favorite.pk, favorite.saved, is_new


def record_events(random: Random) -> object:
    events = [
        Event(
            customer_id=random.choice([None, _any_customer(random), _any_customer(random)]),
            kind=random.choice(["view", "click", "scroll"]),
            details={"path": f"/products/{random.randint(1, data.PRODUCTS)}/", "ms": random.randrange(5000)},
            happened=data.moment(random),
        )
        for _ in range(random.randint(5, 60))
    ]
    return [event.pk for event in Event.objects.bulk_create(events)]


def reprice(random: Random) -> object:
    products = Product.objects.filter(brand=random.randint(1, data.BRANDS)).order_by("pk")
    products = list(products[: random.randint(5, 30)])
    before = [(product.price, product.stock) for product in products]
    for product in products:
        product.price = data.money(random)
        product.stock += random.randrange(20)
    return before, Product.objects.bulk_update(products, ["price", "stock"])


def close_account(random: Random) -> object:
    return Customer.objects.filter(pk=random.randint(data.CUSTOMERS // 2 + 1, data.CUSTOMERS)).delete()


def monthly_report(random: Random) -> object:
    start = data.OPENED + timedelta(days=random.randrange(365))
    orders = Order.objects.filter(placed__gte=start, placed__lt=start + timedelta(days=365)).exclude(status="cancelled")
    months = orders.annotate(month=TruncMonth("placed")).values("month").order_by("month")
    return list(months.annotate(orders=Count("id"), revenue=Sum("total")))


def bestsellers(random: Random) -> object:
    start = data.moment(random)
    lines = OrderLine.objects.filter(order__placed__range=(start - timedelta(days=30), start))
    sales = lines.values("product__category__name").annotate(revenue=Sum(F("price") * F("quantity")))
    return list(sales.order_by("-revenue", "product__category_id")[:10])


def add_to_cart(random: Random) -> object:
    """Start a session, and then read and write it as the next request would."""
    first = SessionStore()
    first["cart"] = [random.randint(1, data.PRODUCTS)]
    first.save()
    session = SessionStore(first.session_key)
    session["cart"] = [*session["cart"], random.randint(1, data.PRODUCTS)]
    session.save()
    return session["cart"]


REQUESTS = {
    "List page: joins, count, prefetch": product_list,
    "Detail page": product_detail,
    "Order history: nested prefetch": order_history,
    "Search: icontains, jsonb key": search,
    "Checkout in a transaction": checkout,
    "Read and save one row": edit_profile,
    "get_or_create": add_favorite,
    "bulk_create, 5 to 60 rows": record_events,
    "bulk_update, 5 to 30 rows": reprice,
    "Cascading delete": close_account,
    "Report by TruncMonth": monthly_report,
    "Report over four tables": bestsellers,
    "Session: create, read, write": add_to_cart,
}
