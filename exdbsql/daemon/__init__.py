"""A node's configuration, initialization and start-up, in a server or in an application."""
