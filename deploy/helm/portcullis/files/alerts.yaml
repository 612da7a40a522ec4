# Alert rules for Prometheus. They expect one scrape job per cluster; QuorumLost and NodeDown expect the name `portcullis`.
groups:
  - name: portcullis
    rules:
      - alert: PortcullisQuorumLost
        expr: max by (job) (portcullis_raft_quorum) == 0 or absent(portcullis_raft_quorum{job="portcullis"})
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no quorum. Logins stop after max_staleness. Run `portcullis status`."
      - alert: PortcullisQuorumAtRisk
        expr: max by (job) (portcullis_raft_spare_voters) == 0 and max by (job) (portcullis_raft_voters) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The cluster cannot lose another node. Run `portcullis status`."
      - alert: PortcullisNodeDown
        expr: up{job="portcullis"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer. Start or replace it."
      - alert: PortcullisNodeNotReady
        expr: portcullis_verdict{state="not_serving"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} answers no logins. `portcullis health` says why."
      - alert: PortcullisStaleAnswers
        expr: portcullis_verdict{state="stale"} == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} answers with old data. Check its connections to the other nodes."
      - alert: PortcullisDenialSpike
        expr: >-
          sum by (job) (rate(portcullis_decisions_total{decision="deny"}[5m])) / sum by (job) (rate(portcullis_decisions_total[5m]))
          > 5 * sum by (job) (rate(portcullis_decisions_total{decision="deny"}[1h] offset 10m)) / sum by (job) (rate(portcullis_decisions_total[1h] offset 10m))
          and sum by (job) (rate(portcullis_decisions_total{decision="deny"}[5m])) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The share of denied logins is five times higher than usual. See Recent denials in the dashboard."
      - alert: PortcullisBackendDown
        expr: min by (job, chain, authenticator) (portcullis_backend_up unless portcullis_backend_failing == 1) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A node cannot reach {{ $labels.authenticator }}. Run `portcullis status`."
      - alert: PortcullisBackendFailing
        expr: max by (job, chain, authenticator) (portcullis_backend_failing) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Logins with {{ $labels.authenticator }} are failing. `portcullis status` shows the last error."
      - alert: PortcullisBrokerUndecided
        expr: sum by (job, adapter) (rate(portcullis_undecided_total{kind!="login"}[5m])) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.adapter }} lose connections or messages without a decision. Run `portcullis doctor`."
      - alert: PortcullisKeyRefused
        expr: sum by (job) (increase(portcullis_refused_keys_total[5m])) > 3
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A service or broker calls with an API key that the nodes refuse. `portcullis status` names its address."
      - alert: PortcullisHashingSaturated
        expr: rate(portcullis_hash_jobs_total{result="refused"}[5m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} asks clients to retry. Add processors or nodes."
      - alert: PortcullisDiskFull
        expr: >-
          portcullis_disk_free_bytes < 1e9
          or (predict_linear(portcullis_disk_free_bytes[6h], 86400) < 0 and portcullis_uptime_seconds > 6 * 3600)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is almost full, or will be within a day."
      - alert: PortcullisDiskSlow
        expr: rate(portcullis_disk_sync_duration_seconds_sum[10m]) / rate(portcullis_disk_sync_duration_seconds_count[10m]) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A sync takes {{ $value | humanizeDuration }} at {{ $labels.instance }}, which slows down writes and elections."
      - alert: PortcullisStoreFailing
        expr: portcullis_store_failing == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot write its state, so its log grows. Check its disk, and restart it."
      - alert: PortcullisJournalLost
        expr: portcullis_journal_lost == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has lost its data folder, and confirms no write. Run `portcullis doctor` before you stop it."
      - alert: PortcullisMemoryLow
        expr: process_resident_memory_bytes / portcullis_memory_limit_bytes > 0.75
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory, and can be killed while it catches up."
      - alert: PortcullisCertificateExpires
        expr: (portcullis_certificate_expiry_timestamp_seconds > 0) - time() < 15 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of the {{ $labels.port }} port of {{ $labels.instance }} expires within 15 days."
      - alert: PortcullisLoginTableFull
        expr: increase(portcullis_remembered_logins_dropped_total[1h]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops login records early. Raise `node.remembered_logins_mib`."
      - alert: PortcullisBackendWarning
        expr: max by (job, chain, authenticator) (portcullis_backend_warning) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.authenticator }} needs attention, for example for an expiring CA. Run `portcullis doctor`."
      - alert: PortcullisApiKeyExpires
        expr: min by (job) (portcullis_api_key_expiry_timestamp_seconds) - time() < 15 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "An API key expires within 15 days. `portcullis status` names it."
      - alert: PortcullisClockSkew
        expr: max by (job) (abs(portcullis_clock_offset_seconds)) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of the nodes differ by more than a second. Check NTP."
      - alert: PortcullisSiteRunsOut
        expr: >-
          min by (job, site) (portcullis_site_copy_age_seconds)
          > max by (job, site) (portcullis_site_max_offline_seconds) / 2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The site {{ $labels.site }} has been offline for half of its `max_offline`. Run `portcullis site get`."
      - alert: PortcullisSiteFailing
        expr: max by (job, site) (portcullis_site_findings{severity="failure"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Something fails at the site {{ $labels.site }}. Run `portcullis site get`."
      - alert: PortcullisSiteWarns
        expr: max by (job, site) (portcullis_site_findings{severity="warning"}) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The site {{ $labels.site }} has a warning, such as a key that expires. Run `portcullis site get`."
      - alert: PortcullisBackupMissing
        expr: time() - max by (job) (portcullis_last_backup_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "There was no backup for 26 hours. Run `portcullis cluster backup`."
