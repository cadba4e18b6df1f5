"""A Django application that keeps serving while any one of three nodes is down."""
