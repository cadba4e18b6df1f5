# Prometheus alerting rules for a cluster. They expect one job for each cluster.
groups:
  - name: exdbsql
    rules:
      - alert: NoQuorum
        expr: max by (job) (exdbsql_has_quorum) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node has a quorum; exdbsql status names the missing members"

      # All other rules end when their series do.
      - alert: NoNodeAnswers
        expr: max by (job) (max_over_time(exdbsql_has_quorum[1d])) unless on (job) exdbsql_has_quorum
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} can be scraped"

      # Only nodes with a quorum are asked, because a node that is cut off misses the healthy ones.
      - record: exdbsql:voter_available
        expr: max by (job, member, address) (exdbsql_voter_available and on (job, instance) exdbsql_has_quorum == 1)

      # Each voter has its own waiting time, so a rolling restart raises no alert. It must exceed one node's restart.
      # The range bridges the moments in which a voter that restarts again and again is available.
      - alert: VoterIsUnavailable
        expr: min_over_time(exdbsql:voter_available[3m]) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Voter {{ $labels.member }} at {{ $labels.address }} is offline or sick"
          description: "If it will not return, run ALTER CLUSTER REMOVE NODE {{ $labels.member }}"
      - alert: NoVoterMayFail
        expr: >-
          min_over_time(exdbsql:voter_available[3m]) == 0
          and on (job) max by (job) (min_over_time(exdbsql_quorum_tolerated_failures[3m])) == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "Without voter {{ $labels.member }} at {{ $labels.address }}, one more failure can end the quorum"
          description: "If it will not return, run ALTER CLUSTER REMOVE NODE {{ $labels.member }}"

      # The range bridges the moments in which a member that restarts again and again is connected.
      - alert: MemberHoldsAnotherCluster
        expr: max_over_time(exdbsql_member_in_another_cluster[2m])
        labels: {severity: critical}
        annotations:
          summary: >-
            Node {{ $labels.member }} at {{ $labels.address }} holds the data of cluster {{ $labels.member_cluster_id }},
            but {{ $labels.instance }} belongs to cluster {{ $labels.cluster_id }}
          description: "Delete no data. Choose the cluster to keep, and follow the warning in exdbsql status"

      - alert: CertificateExpires
        expr: exdbsql_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: >-
            The {{ $labels.kind }} certificate {{ $labels.subject }} of the {{ $labels.port }} port of
            {{ $labels.instance }} has {{ $value | humanizeDuration }} left
