"""The master migrates before it starts the workers, and so keeps the folder open."""


def on_starting(server):
    from runner import migrate

    migrate()
