"""The guestbook's table."""

from django.db import models


class Entry(models.Model):
    # The client chooses the key, so a repeated request cannot create a second entry.
    slug = models.SlugField(primary_key=True)
    text = models.CharField(max_length=500)
    created = models.DateTimeField(auto_now_add=True, db_index=True)

    class Meta:
        verbose_name_plural = "entries"

    def __str__(self):
        return self.slug
