"""Jobs, their steps and the visits of inspectors. Nothing here is specific to exdbsql."""
