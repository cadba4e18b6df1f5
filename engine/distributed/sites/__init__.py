"""The hub's side of exchanges with confined sites, which it runs as each site's role (R10 j in docs/internals/consensus.md)."""
