"""The rules of DISTRIBUTED rows: merge, counters, quarantine, eviction, tombstones and the rights of sites."""
