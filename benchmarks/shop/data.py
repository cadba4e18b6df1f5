"""Fills the shop with two years of generated business."""

import json
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random
from uuid import UUID

from django.db import connection, transaction

CATEGORIES, BRANDS, TAGS, PRODUCTS, CUSTOMERS, ORDERS, REVIEWS = 20, 50, 60, 2000, 2000, 10_000, 6000
OPENED = datetime(2023, 1, 1, tzinfo=UTC)
COLORS = ["black", "white", "red", "green", "blue", "grey"]
MATERIALS = ["oak", "steel", "linen", "glass", "bamboo", "copper", "wool", "marble"]
ARTICLES = ["lamp", "chair", "table", "shelf", "mirror", "basket", "vase", "clock", "stool", "tray", "rug", "bowl"]
CITIES = ["Berlin", "Hamburg", "Munich", "Cologne", "Vienna", "Zurich", "Leipzig", "Bremen"]
WORDS = ["solid", "light", "handmade", "classic", "modern", "durable", "compact", "finish", "design", "for", "with"]
STATUSES = ["delivered"] * 7 + ["shipped", "paid", "cancelled"]


def moment(random: Random) -> datetime:
    return OPENED + timedelta(seconds=random.randrange(730 * 86400))


def money(random: Random) -> Decimal:
    return Decimal(random.randrange(199, 49999)) / 100


def address(random: Random) -> dict[str, str]:
    street = f"{random.choice(MATERIALS).title()} Street {random.randrange(1, 200)}"
    return {"street": street, "city": random.choice(CITIES), "zip": str(random.randrange(10_000, 99_999))}


def load() -> None:
    random = Random(0)
    pick, number = random.choice, random.randint

    def text(words: int) -> str:
        return " ".join(random.choices(WORDS + MATERIALS, k=words))

    def product(n: int) -> tuple[object, ...]:
        name = f"{pick(WORDS)} {pick(MATERIALS)} {pick(ARTICLES)} {n}".title()
        attributes = json.dumps({"color": pick(COLORS), "weight": number(1, 40), "size": [number(5, 90), n % 70]})
        owners = number(1, CATEGORIES), number(1, BRANDS)
        return *owners, f"SKU-{n:06}", name, text(30), money(random), 500, attributes, n % 20 > 0, moment(random)

    def customer(n: int) -> tuple[object, ...]:
        preferences = json.dumps({"newsletter": n % 3 == 0, "language": pick(["de", "en"])})
        return f"customer{n}@example.com", f"Customer {n}", pick(CITIES), preferences, moment(random)

    def order(placed: datetime) -> tuple[object, ...]:
        reference = UUID(int=random.getrandbits(128))
        return number(1, CUSTOMERS), reference, pick(STATUSES), money(random), json.dumps(address(random)), placed

    tables = {
        "category (name, slug)": [(f"Category {n}", f"category-{n}") for n in range(CATEGORIES)],
        "brand (name, country)": [(f"Brand {n}", pick(["DE", "SE", "IT"])) for n in range(BRANDS)],
        "tag (name)": [(f"tag {n}",) for n in range(TAGS)],
        "product (category_id, brand_id, sku, name, description, price, stock, attributes, is_active, added)": [
            product(n) for n in range(PRODUCTS)
        ],
        "product_tags (product_id, tag_id)": [
            (n + 1, tag + 1) for n in range(PRODUCTS) for tag in random.sample(range(TAGS), number(1, 5))
        ],
        "customer (email, name, city, preferences, joined)": [customer(n) for n in range(CUSTOMERS)],
        "order (customer_id, reference, status, total, address, placed)": [
            order(placed) for placed in sorted(moment(random) for _ in range(ORDERS))
        ],
        "orderline (order_id, product_id, quantity, price)": [
            (n + 1, number(1, PRODUCTS), number(1, 3), money(random))
            for n in range(ORDERS)
            for _ in range(number(1, 4))
        ],
        "review (product_id, customer_id, rating, text, written)": [
            (number(1, PRODUCTS), number(1, CUSTOMERS), number(1, 5), text(15), moment(random)) for _ in range(REVIEWS)
        ],
    }
    with connection.cursor() as cursor:
        for target, rows in tables.items():
            with transaction.atomic(), cursor.copy(f"COPY shop_{target} FROM STDIN") as copy:
                for row in rows:
                    copy.write_row(row)
        cursor.execute("ANALYZE")
