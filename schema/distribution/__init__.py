"""What the engine and the cluster both know of DISTRIBUTED rows."""
