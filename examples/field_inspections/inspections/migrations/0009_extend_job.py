"""A wider column, and a new one whose default in the database serves the old code."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("inspections", "0008_index_visits"),
    ]

    operations = [
        migrations.AddField(
            model_name="job",
            name="urgent",
            field=models.BooleanField(db_default=False),
        ),
        migrations.AlterField(
            model_name="job",
            name="title",
            field=models.CharField(max_length=200),
        ),
    ]
