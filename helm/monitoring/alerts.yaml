# Prometheus alert rules for scrape jobs with "goatq" in their name, one job per cluster. Put the address at which your
# team reads the docs before each runbook_url. The chart's metrics.prometheusRule adjusts both.
groups:
  - name: goatq
    rules:
      - alert: GoatQNodeDown
        expr: up{job=~".*goatq.*"} == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook_url: docs/operate/runbook.md#goatqnodedown

      - alert: GoatQBrokerDown
        expr: max by (namespace, job, broker) (goatq_broker_fenced{job=~".*goatq.*"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Broker {{ $labels.broker }} is down."
          runbook_url: docs/operate/runbook.md#goatqbrokerdown

      - alert: GoatQNoActiveController
        expr: sum by (namespace, job) (kafka_controller_kafkacontroller_activecontrollercount{job=~".*goatq.*"}) != 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster has {{ $value }} active controllers instead of one."
          runbook_url: docs/operate/runbook.md#goatqnoactivecontroller

      - alert: GoatQOfflinePartitions
        expr: sum by (namespace, job) (kafka_controller_kafkacontroller_offlinepartitionscount{job=~".*goatq.*"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions have no leader."
          runbook_url: docs/operate/runbook.md#goatqofflinepartitions

      - alert: GoatQUnderMinIsr
        expr: sum by (namespace, job) (kafka_server_replicamanager_underminisrpartitioncount{job=~".*goatq.*"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions reject writes with acks=all."
          runbook_url: docs/operate/runbook.md#goatqunderminisr

      - alert: GoatQUnderReplicated
        expr: sum by (namespace, job) (kafka_server_replicamanager_underreplicatedpartitions{job=~".*goatq.*"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions have replicas out of sync."
          runbook_url: docs/operate/runbook.md#goatqunderreplicated

      - alert: GoatQDiskFailed
        expr: kafka_log_logmanager_offlinelogdirectorycount{job=~".*goatq.*"} > 0
        labels: { severity: critical }
        annotations:
          summary: "A log directory of {{ $labels.instance }} is offline."
          runbook_url: docs/operate/runbook.md#goatqdiskfailed

      - alert: GoatQDiskLow
        expr: goatq_log_dir_available_bytes{job=~".*goatq.*"} / goatq_log_dir_total_bytes{job=~".*goatq.*"} < 0.15
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} has less than 15% free space."
          runbook_url: docs/operate/runbook.md#goatqdisklow

      - alert: GoatQDiskFull
        expr: goatq_log_dirs_without_room{job=~".*goatq.*"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects writes because a disk is full."
          runbook_url: docs/operate/runbook.md#goatqdiskfull

      - alert: GoatQDiskStalled
        expr: goatq_log_dirs_stalled{job=~".*goatq.*"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has a disk that does not complete writes."
          runbook_url: docs/operate/runbook.md#goatqdiskstalled

      - alert: GoatQDiskSlow
        expr: goatq_log_dir_slow{job=~".*goatq.*"} > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.dir }} on {{ $labels.instance }} is slow."
          runbook_url: docs/operate/runbook.md#goatqdiskslow

      - alert: GoatQCorruption
        expr: >-
          increase(goatq_replication_healed_logs_total{job=~".*goatq.*"}[60m]) > 0
          or increase(goatq_log_damage_found_total{job=~".*goatq.*"}[60m]) > 0
          or goatq_log_damage_found_total{job=~".*goatq.*"} > 0
          and time() - process_start_time_seconds{job=~".*goatq.*"} < 3600
          or kafka_log_logcleanermanager_uncleanable_partitions_count{job=~".*goatq.*"} > 0
          or goatq_replication_short_logs_total{job=~".*goatq.*"} > 0
          and time() - process_start_time_seconds{job=~".*goatq.*"} < 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} found corrupt or missing data on its disk."
          runbook_url: docs/operate/runbook.md#goatqcorruption

      - alert: GoatQCorruptionNotRepaired
        expr: >-
          goatq_log_damaged_partitions{job=~".*goatq.*"} > goatq_log_lost_partitions{job=~".*goatq.*"}
          or goatq_scrub_tied_partitions{job=~".*goatq.*"} > 0
          or goatq_scrub_metadata_problems{job=~".*goatq.*"} > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damaged data that it cannot repair."
          runbook_url: docs/operate/runbook.md#goatqcorruptionnotrepaired

      - alert: GoatQRecordsUnreadable
        expr: goatq_log_lost_partitions{job=~".*goatq.*"} > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has damaged records of which no replica has a copy."
          runbook_url: docs/operate/runbook.md#goatqrecordsunreadable

      - alert: GoatQScrubOverdue
        expr: goatq_scrub_age_seconds{job=~".*goatq.*"} > 30 * 86400
        for: 60m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not checked all its logs for 30 days."
          runbook_url: docs/operate/runbook.md#goatqscruboverdue

      - alert: GoatQRecordsLost
        expr: >-
          goatq_replication_lost_records_total{job=~".*goatq.*"} > 0
          unless goatq_replication_lost_records_total{job=~".*goatq.*"}
          == goatq_replication_lost_records_total{job=~".*goatq.*"} offset 60m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} truncated records after an unclean leader election."
          runbook_url: docs/operate/runbook.md#goatqrecordslost

      - alert: GoatQQuarantinedLogs
        expr: goatq_log_dir_quarantined_logs{job=~".*goatq.*"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.dir }} on {{ $labels.instance }} has {{ $value }} quarantined logs."
          runbook_url: docs/operate/runbook.md#goatqquarantinedlogs

      - alert: GoatQConsumerLagGrowing
        expr: >-
          max by (namespace, job, consumergroup, topic) (kafka_consumergroup_lag_sum{job=~".*goatq.*"}) > 1000
          and max by (namespace, job, consumergroup, topic) (kafka_consumergroup_lag_sum{job=~".*goatq.*"})
          > max by (namespace, job, consumergroup, topic) (kafka_consumergroup_lag_sum{job=~".*goatq.*"} offset 5m)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.consumergroup }} is falling behind on {{ $labels.topic }} ({{ $value }} records)."
          runbook_url: docs/operate/runbook.md#goatqconsumerlaggrowing

      - alert: GoatQConsumerLagUnknown
        expr: sum by (namespace, job) (goatq_consumergroup_lag_unknown_partitions{job=~".*goatq.*"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The lag of {{ $value }} committed offsets is unknown."
          runbook_url: docs/operate/runbook.md#goatqconsumerlagunknown

      - alert: GoatQQueueBacklogOld
        expr: max by (namespace, job, group, topic) (goatq_queue_oldest_age_seconds{job=~".*goatq.*"}) > 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.group }} has a record in {{ $labels.topic }} that has been due for over an hour."
          runbook_url: docs/operate/runbook.md#goatqqueuebacklogold

      - alert: GoatQDeadLettersFailing
        expr: max by (namespace, job, group) (goatq_queue_dead_letters_failing{job=~".*goatq.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.group }} cannot write its dead letters."
          runbook_url: docs/operate/runbook.md#goatqdeadlettersfailing

      # The second term finds a loss before a leader's first scrape.
      - alert: GoatQQueueJobsLost
        expr: |
          sum by (namespace, job, group, topic, outcome) (
            increase(goatq_queue_records_total{job=~".*goatq.*", outcome=~"lost|discarded"}[30m]) > 0
            or (
              goatq_queue_records_total{job=~".*goatq.*", outcome=~"lost|discarded"}
              unless goatq_queue_records_total{job=~".*goatq.*"} offset 30m
            )
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: "Queue {{ $labels.group }} has {{ $labels.outcome }} unfinished jobs of {{ $labels.topic }}."
          runbook_url: docs/operate/runbook.md#goatqqueuejobslost

      - alert: GoatQQueueFull
        expr: max by (namespace, job, group, topic) (goatq_queue_full{job=~".*goatq.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Queue {{ $labels.group }} is at its size limit in {{ $labels.topic }}."
          runbook_url: docs/operate/runbook.md#goatqqueuefull

      - alert: GoatQQueueBlocked
        expr: max by (namespace, job, group, topic) (goatq_queue_blocked{job=~".*goatq.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Waiting jobs of queue {{ $labels.group }} hold up all later ones in {{ $labels.topic }}."
          runbook_url: docs/operate/runbook.md#goatqqueueblocked

      - alert: GoatQMemoryLow
        expr: >-
          goatq_memory_used_bytes{job=~".*goatq.*", resource=~"connections|producers|groups|transactions|schemas|queues"}
          / goatq_memory_limit_bytes{job=~".*goatq.*"} > 0.6
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 60% of the memory that is left for {{ $labels.resource }}."
          runbook_url: docs/operate/runbook.md#goatqmemorylow

      - alert: GoatQFileDescriptorsLow
        expr: process_open_fds{job=~".*goatq.*"} / process_max_fds{job=~".*goatq.*"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 80% of its file descriptors."
          runbook_url: docs/operate/runbook.md#goatqfiledescriptorslow

      - alert: GoatQClockUnconfirmed
        expr: goatq_clock_unconfirmed{job=~".*goatq.*"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} may keep expired records, because most nodes have not confirmed its clock."
          runbook_url: docs/operate/runbook.md#goatqclockunconfirmed

      - alert: GoatQCertificateExpiring
        expr: goatq_tls_certificate_expiry_timestamp_seconds{job=~".*goatq.*"} - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A certificate in the {{ $labels.store }} of {{ $labels.instance }} expires within 14 days."
          runbook_url: docs/operate/runbook.md#goatqcertificateexpiring

      - alert: GoatQCertificateReloadFailed
        expr: goatq_tls_reload_failed{job=~".*goatq.*"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot load the new TLS files of listener {{ $labels.listener }}."
          runbook_url: docs/operate/runbook.md#goatqcertificatereloadfailed

      - alert: GoatQLoginRenewalFailed
        expr: goatq_sasl_renewal_failed{job=~".*goatq.*"} > 0
        # Tokens often last five minutes, and are renewed after half of that.
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot renew its {{ $labels.credential }}."
          runbook_url: docs/operate/runbook.md#goatqloginrenewalfailed

      - alert: GoatQBackupOld
        expr: min by (namespace, job) (goatq_backup_age_seconds{job=~".*goatq.*"}) > 26 * 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The cluster's newest complete backup is more than 26 hours old."
          runbook_url: docs/operate/runbook.md#goatqbackupold

      - alert: GoatQMirrorStalled
        expr: >-
          sum by (namespace, job, mirror) (goatq_mirror_partitions{job=~".*goatq.*", state=~"stopped|retrying"}) > 0
          or sum by (namespace, job, mirror) (goatq_mirror_problems{job=~".*goatq.*"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Mirror {{ $labels.mirror }} is not copying everything."
          runbook_url: docs/operate/runbook.md#goatqmirrorstalled

      - alert: GoatQTieredStorageFailing
        expr: goatq_remote_store_up{job=~".*goatq.*"} == 0 or goatq_remote_failing_partitions{job=~".*goatq.*"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot write or read some of its tiered data."
          runbook_url: docs/operate/runbook.md#goatqtieredstoragefailing

      - alert: GoatQTieredStoreInDoubt
        expr: goatq_remote_store_in_doubt{job=~".*goatq.*"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The object store of {{ $labels.instance }} is missing, wrong or shared with a copy of the cluster."
          runbook_url: docs/operate/runbook.md#goatqtieredstoreindoubt

      - alert: GoatQTieredObjectsDamaged
        expr: goatq_remote_damaged_objects{job=~".*goatq.*"} > 0
        for: 30m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has found lost or damaged objects that no replica has repaired."
          runbook_url: docs/operate/runbook.md#goatqtieredobjectsdamaged
