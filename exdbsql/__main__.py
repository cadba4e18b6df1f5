"""``python -m exdbsql``: the same program as ``exdbsql``."""

from exdbsql.shell.cli import main

if __name__ == "__main__":
    main(prog_name="exdbsql")
