"""Create the tables."""

from django.db import migrations, models


def table(model, **fields):
    key = ("id", models.BigAutoField(primary_key=True))
    return migrations.CreateModel(model, [key, *fields.items()], {"db_table": f"{model.lower()}s"})


class Migration(migrations.Migration):
    operations = (
        table("Order", item=models.TextField()),
        table("Job", order=models.ForeignKey("orders.Order", models.PROTECT)),
        table("Invoice", order=models.ForeignKey("orders.Order", models.PROTECT)),
    )
