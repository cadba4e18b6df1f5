"""Creates the table of entries."""

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel(
            name="Entry",
            fields=[
                ("slug", models.SlugField(primary_key=True, serialize=False)),
                ("text", models.CharField(max_length=500)),
                ("created", models.DateTimeField(auto_now_add=True, db_index=True)),
            ],
            options={"verbose_name_plural": "entries"},
        ),
    )
