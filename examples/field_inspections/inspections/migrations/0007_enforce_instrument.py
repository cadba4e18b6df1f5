"""A new foreign key on an existing column."""

import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("inspections", "0006_check_minutes"),
    ]

    operations = [
        migrations.AlterField(
            model_name="visit",
            name="instrument",
            field=models.ForeignKey(
                blank=True, null=True, on_delete=django.db.models.deletion.PROTECT, to="inspections.instrument"
            ),
        ),
    ]
