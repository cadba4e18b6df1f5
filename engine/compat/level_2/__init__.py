"""What nodes of feature level 2 understand."""
