"""A new NOT NULL. Django first fills the rows of the hub with the default."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("inspections", "0003_fill_reference"),
    ]

    operations = [
        migrations.AlterField(
            model_name="visit",
            name="contact",
            field=models.CharField(default="unknown", max_length=50),
        ),
    ]
