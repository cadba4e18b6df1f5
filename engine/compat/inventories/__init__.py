"""What the nodes of earlier feature levels understand, as recorded from the releases."""
