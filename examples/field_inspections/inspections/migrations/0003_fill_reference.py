"""A backfill. `save()` writes every column of the row."""

from django.db import migrations


def fill_reference(apps, schema_editor):
    for visit in apps.get_model("inspections", "Visit").objects.select_for_update():
        visit.reference = f"{visit.job_id}/{visit.report}"
        visit.save()


class Migration(migrations.Migration):
    dependencies = [("inspections", "0002_add_reference")]
    operations = [migrations.RunPython(fill_reference, migrations.RunPython.noop)]
