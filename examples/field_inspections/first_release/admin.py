"""The admin's default pages for each model."""

from django.contrib import admin

from first_release.models import Instrument, Job, Step, Visit

admin.site.register([Instrument, Job, Step, Visit])
