"""A new index."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("inspections", "0007_enforce_instrument"),
    ]

    operations = [
        migrations.AddIndex(
            model_name="visit",
            index=models.Index(fields=["job", "finished"], name="visit_job_finished"),
        ),
    ]
