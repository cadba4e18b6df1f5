"""A web shop: the Django application that `django_requests.py` measures."""
