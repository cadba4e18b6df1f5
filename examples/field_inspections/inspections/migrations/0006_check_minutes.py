"""A new CHECK."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("inspections", "0005_unique_report"),
    ]

    operations = [
        migrations.AddConstraint(
            model_name="visit",
            constraint=models.CheckConstraint(
                condition=models.Q(("minutes__gte", 0)), name="visit_minutes_not_negative"
            ),
        ),
    ]
