"""A new table. It gets its kind from the settings of the database."""

import django.db.models.deletion
from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("inspections", "0009_extend_job"),
    ]

    operations = [
        migrations.CreateModel(
            name="Defect",
            fields=[
                ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
                ("description", models.TextField()),
                ("visit", models.ForeignKey(on_delete=django.db.models.deletion.CASCADE, to="inspections.visit")),
            ],
        ),
    ]
