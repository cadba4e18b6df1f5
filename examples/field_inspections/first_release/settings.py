"""The current settings, with the first release in place of the current one."""

from inspections.settings import *
from inspections.settings import INSTALLED_APPS

INSTALLED_APPS = ["first_release" if name == "inspections" else name for name in INSTALLED_APPS]
