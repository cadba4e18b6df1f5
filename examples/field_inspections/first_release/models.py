"""The models of migration 0001."""

from django.db import models


class Instrument(models.Model):
    name = models.CharField(max_length=50)


class Job(models.Model):
    title = models.CharField(max_length=50)
    depot = models.CharField(max_length=20, choices=[(name, name) for name in ("north", "south", "east")])


class Step(models.Model):
    job = models.ForeignKey(Job, models.CASCADE)
    task = models.CharField(max_length=50)
    remark = models.TextField(blank=True)


class Visit(models.Model):
    job = models.ForeignKey(Job, models.CASCADE)
    report = models.CharField(max_length=20)
    contact = models.CharField(max_length=50, null=True, blank=True)
    instrument = models.ForeignKey(Instrument, models.PROTECT, null=True, blank=True, db_constraint=False)
    minutes = models.IntegerField(default=0)
    finished = models.BooleanField(default=False)
    summary = models.TextField(blank=True)
