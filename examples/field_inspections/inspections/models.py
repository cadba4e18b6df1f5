"""The models after the last migration."""

from django.db import models


class Instrument(models.Model):
    name = models.CharField(max_length=50)


class Job(models.Model):
    title = models.CharField(max_length=200)
    urgent = models.BooleanField(db_default=False)
    depot = models.CharField(max_length=20, choices=[(name, name) for name in ("north", "south", "east")])


class Step(models.Model):
    job = models.ForeignKey(Job, models.CASCADE)
    task = models.CharField(max_length=50)
    finding = models.TextField(blank=True)


class Visit(models.Model):
    job = models.ForeignKey(Job, models.CASCADE)
    report = models.CharField(max_length=20)
    contact = models.CharField(max_length=50, default="unknown")
    instrument = models.ForeignKey(Instrument, models.PROTECT, null=True, blank=True)
    minutes = models.IntegerField(default=0)
    finished = models.BooleanField(default=False)
    summary = models.TextField(blank=True)
    reference = models.CharField(max_length=80, null=True, blank=True)

    class Meta:
        indexes = [models.Index(fields=["job", "finished"], name="visit_job_finished")]
        constraints = [
            models.UniqueConstraint(fields=["report"], name="visit_report_unique"),
            models.CheckConstraint(condition=models.Q(minutes__gte=0), name="visit_minutes_not_negative"),
        ]


class Defect(models.Model):
    visit = models.ForeignKey(Visit, models.CASCADE)
    description = models.TextField()
