"""The manifests in which extensions declare what they provide."""
