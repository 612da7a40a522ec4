# Each alert fires in one case, and not in another: promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
tests:
  # No node runs.
  - interval: 1m
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisQuorumLost",alertstate="firing"})', eval_time: 5m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_raft_quorum{job="portcullis",instance="n1"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisQuorumLost",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_raft_quorum{job="portcullis",instance="n1"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisQuorumLost"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_raft_voters{job="portcullis",instance="n1"}', values: 3x90 }
      - { series: 'portcullis_raft_spare_voters{job="portcullis",instance="n1"}', values: 0x90 }
      - { series: 'portcullis_raft_spare_voters{job="portcullis",instance="n2"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisQuorumAtRisk",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_raft_voters{job="portcullis",instance="n1"}', values: 3x90 }
      - { series: 'portcullis_raft_spare_voters{job="portcullis",instance="n1"}', values: 1x90 }
      - { series: 'portcullis_raft_spare_voters{job="portcullis",instance="n2"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisQuorumAtRisk"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'up{job="portcullis",instance="n1"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisNodeDown",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'up{job="portcullis",instance="n1"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisNodeDown"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_verdict{job="portcullis",instance="n1",state="not_serving"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisNodeNotReady",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_verdict{job="portcullis",instance="n1",state="not_serving"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisNodeNotReady"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_verdict{job="portcullis",instance="n1",state="stale"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisStaleAnswers",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_verdict{job="portcullis",instance="n1",state="stale"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisStaleAnswers"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_decisions_total{job="portcullis",instance="n1",decision="allow"}', values: 0+6000x90 }
      - { series: 'portcullis_decisions_total{job="portcullis",instance="n1",decision="deny"}', values: 0+120x80 12600+3000x9 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisDenialSpike",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_decisions_total{job="portcullis",instance="n1",decision="allow"}', values: 0+6000x90 }
      - { series: 'portcullis_decisions_total{job="portcullis",instance="n1",decision="deny"}', values: 0+3000x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisDenialSpike"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_backend_up{job="portcullis",instance="n1"}', values: 0x90 }
      - { series: 'portcullis_backend_failing{job="portcullis",instance="n1"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBackendDown",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="PortcullisBackendFailing"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_backend_up{job="portcullis",instance="n1"}', values: 0x90 }
      - { series: 'portcullis_backend_failing{job="portcullis",instance="n1"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBackendFailing",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
      - { expr: 'count(ALERTS{alertname="PortcullisBackendDown"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_backend_up{job="portcullis",instance="n1"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBackendDown"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_undecided_total{job="portcullis",instance="n1",adapter="emqx",kind="delivery"}', values: 0+1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBrokerUndecided",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_undecided_total{job="portcullis",instance="n1",adapter="emqx",kind="delivery"}', values: 5x90 }
      - { series: 'portcullis_undecided_total{job="portcullis",instance="n1",adapter="emqx",kind="login"}', values: 0+1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBrokerUndecided"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_refused_keys_total{job="portcullis",instance="n1"}', values: 0+1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisKeyRefused",alertstate="firing"})', eval_time: 8m, exp_samples: [{ value: 1 }] }
  # An operator mistypes a key once.
  - interval: 1m
    input_series:
      - { series: 'portcullis_refused_keys_total{job="portcullis",instance="n1"}', values: 0x5 1x5 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisKeyRefused"})', eval_time: 8m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_hash_jobs_total{job="portcullis",instance="n1",result="refused"}', values: 0+5x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisHashingSaturated",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_hash_jobs_total{job="portcullis",instance="n1",result="refused"}', values: 5x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisHashingSaturated"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_disk_free_bytes{job="portcullis",instance="n1"}', values: 9000000000-20000000x90 }
      - { series: 'portcullis_uptime_seconds{job="portcullis",instance="n1"}', values: 30000+60x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisDiskFull",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_disk_free_bytes{job="portcullis",instance="n1"}', values: 9000000000-20000000x90 }
      - { series: 'portcullis_uptime_seconds{job="portcullis",instance="n1"}', values: 0+60x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisDiskFull"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_certificate_expiry_timestamp_seconds{job="portcullis",instance="n1"}', values: 90000x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisCertificateExpires",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_certificate_expiry_timestamp_seconds{job="portcullis",instance="n1"}', values: 9000000x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisCertificateExpires"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_api_key_expiry_timestamp_seconds{job="portcullis",instance="n1"}', values: 90000x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisApiKeyExpires",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_api_key_expiry_timestamp_seconds{job="portcullis",instance="n1"}', values: 9000000x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisApiKeyExpires"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_clock_offset_seconds{job="portcullis",instance="n1"}', values: -2+0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisClockSkew",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_clock_offset_seconds{job="portcullis",instance="n1"}', values: 0.1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisClockSkew"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_last_backup_timestamp_seconds{job="portcullis",instance="n1"}', values: -100000+0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBackupMissing",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_last_backup_timestamp_seconds{job="portcullis",instance="n1"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBackupMissing"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_site_copy_age_seconds{job="portcullis",instance="n1",site="plant-7"}', values: 50000x90 }
      - { series: 'portcullis_site_max_offline_seconds{job="portcullis",instance="n1",site="plant-7"}', values: 86400x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisSiteRunsOut",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_site_copy_age_seconds{job="portcullis",instance="n1",site="plant-7"}', values: 40000x90 }
      - { series: 'portcullis_site_max_offline_seconds{job="portcullis",instance="n1",site="plant-7"}', values: 86400x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisSiteRunsOut"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_site_findings{job="portcullis",instance="n1",site="plant-7",severity="failure"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisSiteFailing",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_site_findings{job="portcullis",instance="n1",site="plant-7",severity="failure"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisSiteFailing"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_site_findings{job="portcullis",instance="n1",site="plant-7",severity="warning"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisSiteWarns",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_site_findings{job="portcullis",instance="n1",site="plant-7",severity="warning"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisSiteWarns"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'process_resident_memory_bytes{job="portcullis",instance="n1"}', values: 800x90 }
      - { series: 'portcullis_memory_limit_bytes{job="portcullis",instance="n1"}', values: 1000x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisMemoryLow",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'process_resident_memory_bytes{job="portcullis",instance="n1"}', values: 700x90 }
      - { series: 'portcullis_memory_limit_bytes{job="portcullis",instance="n1"}', values: 1000x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisMemoryLow"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_remembered_logins_dropped_total{job="portcullis",instance="n1"}', values: 0+1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisLoginTableFull",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_remembered_logins_dropped_total{job="portcullis",instance="n1"}', values: 7x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisLoginTableFull"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_backend_warning{job="portcullis",instance="n1"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBackendWarning",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_backend_warning{job="portcullis",instance="n1"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisBackendWarning"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_disk_sync_duration_seconds_sum{job="portcullis",instance="n1"}', values: 0+4x90 }
      - { series: 'portcullis_disk_sync_duration_seconds_count{job="portcullis",instance="n1"}', values: 0+10x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisDiskSlow",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_disk_sync_duration_seconds_sum{job="portcullis",instance="n1"}', values: 0+0.2x90 }
      - { series: 'portcullis_disk_sync_duration_seconds_count{job="portcullis",instance="n1"}', values: 0+10x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisDiskSlow"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_store_failing{job="portcullis",instance="n1"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisStoreFailing",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_store_failing{job="portcullis",instance="n1"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisStoreFailing"})', eval_time: 88m, exp_samples: [] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_journal_lost{job="portcullis",instance="n1"}', values: 1x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisJournalLost",alertstate="firing"})', eval_time: 88m, exp_samples: [{ value: 1 }] }
  - interval: 1m
    input_series:
      - { series: 'portcullis_journal_lost{job="portcullis",instance="n1"}', values: 0x90 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="PortcullisJournalLost"})', eval_time: 88m, exp_samples: [] }
