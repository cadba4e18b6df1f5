"""The admin's default pages for each model."""

from django.contrib import admin

from inspections.models import Defect, Instrument, Job, Step, Visit

admin.site.register([Defect, Instrument, Job, Step, Visit])
