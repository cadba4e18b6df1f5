# Prometheus alerting rules for the nodes of a hub. Adjust the limits to the schedules and links of your sites.
# A site without a scheduled SCATTER or GATHER is always overdue. Exclude it by the label `member`.
groups:
  - name: exdbsql-sites
    rules:
      - alert: SiteExchangesAreOverdue
        expr: time() - max by (job, member) (exdbsql_site_last_success_timestamp_seconds) > 3600
        for: 10m
        annotations:
          summary: "Site {{ $labels.member }} has not completed its exchanges for an hour"
      - alert: SiteExchangeFails
        expr: max by (job, member) (exdbsql_site_failing) == 1
        for: 10m
        annotations:
          summary: "A schedule of site {{ $labels.member }} fails; the status page has the error"
      - alert: SiteHasBacklog
        expr: min by (job, member) (exdbsql_site_backlog_rows) > 10000
        for: 10m
        annotations:
          summary: "Site {{ $labels.member }} has {{ $value }} unshipped rows"
      - alert: SiteLacksMigration
        expr: min by (job, member) (exdbsql_site_schema_lag_statements) > 0
        for: 1h
        annotations:
          summary: "Site {{ $labels.member }} lacks {{ $value }} DDL statements"
      - alert: SiteRowsAreQuarantined
        expr: max by (job, member, place) (exdbsql_site_quarantined_rows) > 0
        for: 10m
        annotations:
          summary: "Rows of site {{ $labels.member }} are quarantined on the {{ $labels.place }}; see exdb_quarantine there"
      - alert: SiteCertificateExpires
        expr: max by (job, member) (exdbsql_site_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
        for: 1h
        annotations:
          summary: "A certificate of site {{ $labels.member }} has {{ $value | humanizeDuration }} left"
