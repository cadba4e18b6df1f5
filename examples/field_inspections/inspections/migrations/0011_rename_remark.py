"""A renamed column. The old code cannot use steps once its site has this migration."""

from django.db import migrations


class Migration(migrations.Migration):
    dependencies = [
        ("inspections", "0010_add_defect"),
    ]

    operations = [
        migrations.RenameField(
            model_name="step",
            old_name="remark",
            new_name="finding",
        ),
    ]
