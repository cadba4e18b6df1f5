"""The parts of examples/offline_django.py. The application uses none of them."""
