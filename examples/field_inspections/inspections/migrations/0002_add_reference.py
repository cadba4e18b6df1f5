"""A new column allows NULL, because the old code omits it."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("inspections", "0001_initial"),
    ]

    operations = [
        migrations.AddField(
            model_name="visit",
            name="reference",
            field=models.CharField(blank=True, max_length=80, null=True),
        ),
    ]
