# Prometheus recording rules for the KRaft dashboards of Confluent's jmx-monitoring-stacks. They read scrape jobs with
# "goatq" in their name, one job per cluster. The chart's metrics.prometheusRule.confluentNames installs them.
#
# The dashboards select the jobs kafka-broker and kafka-controller, and a cluster by the label env. Each rule records a
# series with those labels. It drops the target's other labels, so queries that select by them count nothing twice.
groups:
  - name: goatq-confluent
    rules:
      # 1 for each node, broker and controller. env is NAMESPACE/JOB, or JOB without a namespace.
      - record: goatq:node
        expr: >-
          group by (namespace, job, instance, env) (label_replace(
          label_join(up{job=~".*goatq.*"}, "env", "/", "namespace", "job"), "env", "$1", "env", "/(.*)"))
      - record: goatq:broker
        expr: goatq:node and on (job, instance) kafka_server_kafkaserver_brokerstate{job=~".*goatq.*"}
      - record: goatq:controller
        expr: goatq:node and on (job, instance) goatq_node_info{job=~".*goatq.*", roles=~".*controller"}

      # Brokers
      - record: kafka_server_kafkaserver_brokerstate
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_kafkaserver_brokerstate{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_kafkaserver_linux_disk_read_bytes
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_kafkaserver_linux_disk_read_bytes{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_kafkaserver_linux_disk_write_bytes
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_kafkaserver_linux_disk_write_bytes{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: process_cpu_seconds_total
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (process_cpu_seconds_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_socketserver_networkprocessoravgidlepercent
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_network_socketserver_networkprocessoravgidle_percent{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)

      # Topics. A name that ends in "persec" is a counter.
      - record: kafka_server_brokertopicmetrics_bytesinpersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic) (kafka_server_brokertopicmetrics_bytesin_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_brokertopicmetrics_bytesoutpersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic) (kafka_server_brokertopicmetrics_bytesout_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_brokertopicmetrics_messagesinpersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic) (kafka_server_brokertopicmetrics_messagesin_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_brokertopicmetrics_producemessageconversionspersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic) (
          kafka_server_brokertopicmetrics_producemessageconversions_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_brokertopicmetrics_totalfetchrequestspersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic) (kafka_server_brokertopicmetrics_totalfetchrequests_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_brokertopicmetrics_totalproducerequestspersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic) (kafka_server_brokertopicmetrics_totalproducerequests_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_log_log_size
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic, partition) (kafka_log_log_size{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_log_log_logstartoffset
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic, partition) (kafka_log_log_logstartoffset{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_log_log_logendoffset
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic, partition) (kafka_log_log_logendoffset{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)

      # Replication
      - record: kafka_server_replicamanager_leadercount
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_replicamanager_leadercount{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_replicamanager_partitioncount
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_replicamanager_partitioncount{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_replicamanager_underreplicatedpartitions
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_replicamanager_underreplicatedpartitions{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_replicamanager_isrexpandspersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_replicamanager_isrexpands_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_replicamanager_isrshrinkspersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_replicamanager_isrshrinks_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_cluster_partition_underminisr
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, topic, partition) (kafka_cluster_partition_underminisr{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_replicafetchermanager_maxlag
        labels: { job: kafka-broker, clientid: Replica }
        expr: >-
          sum by (env, instance) (kafka_server_replicafetchermanager_maxlag{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)

      # Requests
      - record: kafka_network_requestchannel_requestqueuesize
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_network_requestchannel_requestqueuesize{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_requestmetrics_requestspersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, request, version) (kafka_network_requestmetrics_requests_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_requestmetrics_errorspersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, request, error) (kafka_network_requestmetrics_errors_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_requestmetrics_totaltimems
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, request, quantile) (kafka_network_requestmetrics_totaltimems{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_requestmetrics_requestqueuetimems
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, request, quantile) (kafka_network_requestmetrics_requestqueuetimems{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_requestmetrics_localtimems
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, request, quantile) (kafka_network_requestmetrics_localtimems{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_requestmetrics_remotetimems
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, request, quantile) (kafka_network_requestmetrics_remotetimems{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_requestmetrics_responsequeuetimems
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, request, quantile) (kafka_network_requestmetrics_responsequeuetimems{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_network_requestmetrics_responsesendtimems
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, request, quantile) (kafka_network_requestmetrics_responsesendtimems{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_fetchsessioncache_numincrementalfetchsessions
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_fetchsessioncache_numincrementalfetchsessions{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (
          kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)

      # Connections
      - record: kafka_server_socketservermetrics_connection_count
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, listener) (kafka_server_socket_server_metrics_connection_count{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_socketservermetrics_connection_creation_rate
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, listener) (
          rate(kafka_server_socket_server_metrics_connection_creation_total{job=~".*goatq.*"}[5m])
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_socketservermetrics_connection_close_rate
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, listener) (
          clamp_min(rate(kafka_server_socket_server_metrics_connection_creation_total{job=~".*goatq.*"}[5m])
          - delta(kafka_server_socket_server_metrics_connection_count{job=~".*goatq.*"}[5m]) / 300, 0)
          * on (job, instance) group_left (env) goatq:broker)

      # Classic groups
      - record: kafka_coordinator_group_groupmetadatamanager_numgroups
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (kafka_server_group_coordinator_metrics_classic_group_count{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupsempty
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (
          kafka_server_group_coordinator_metrics_classic_group_count{job=~".*goatq.*", state="Empty"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (
          kafka_server_group_coordinator_metrics_classic_group_count{job=~".*goatq.*", state="PreparingRebalance"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (
          kafka_server_group_coordinator_metrics_classic_group_count{job=~".*goatq.*", state="CompletingRebalance"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupsstable
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (
          kafka_server_group_coordinator_metrics_classic_group_count{job=~".*goatq.*", state="Stable"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupsdead
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (
          kafka_server_group_coordinator_metrics_classic_group_count{job=~".*goatq.*", state="Dead"}
          * on (job, instance) group_left (env) goatq:broker)

      # Quotas
      - record: kafka_server_produce_byte_rate
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, user, client_id) (kafka_server_produce_byte_rate{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_produce_throttle_time
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, user, client_id) (kafka_server_produce_throttle_time{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_fetch_byte_rate
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, user, client_id) (kafka_server_fetch_byte_rate{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_fetch_throttle_time
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, user, client_id) (kafka_server_fetch_throttle_time{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_request_request_time
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, user, client_id) (kafka_server_request_request_time{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)
      - record: kafka_server_request_throttle_time
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance, user, client_id) (kafka_server_request_throttle_time{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:broker)

      # Controllers
      - record: process_cpu_seconds_total
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (process_cpu_seconds_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)
      - record: kafka_controller_kafkacontroller_activecontrollercount
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (kafka_controller_kafkacontroller_activecontrollercount{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)
      - record: kafka_controller_controllerstats_uncleanleaderelectionspersec
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (kafka_controller_controllerstats_uncleanleaderelections_total{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)
      - record: kafka_server_raft_metrics_append_records_rate
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (kafka_server_raftmetrics_append_records_rate{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)
      - record: kafka_server_raft_metrics_commit_latency_avg
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (kafka_server_raftmetrics_commit_latency_avg{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)
      - record: kafka_server_raft_metrics_current_epoch
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (kafka_server_raftmetrics_current_epoch{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)
      - record: kafka_server_raft_metrics_current_leader
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (kafka_server_raftmetrics_current_leader{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)
      - record: kafka_server_raft_metrics_fetch_records_rate
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (kafka_server_raftmetrics_fetch_records_rate{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)
      - record: kafka_server_raft_metrics_high_watermark
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (kafka_server_raftmetrics_high_watermark{job=~".*goatq.*"}
          * on (job, instance) group_left (env) goatq:controller)

      # Kafka's standby controllers report the cluster's totals too, and the dashboards take their average.
      - record: kafka_controller_kafkacontroller_activebrokercount
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (goatq:controller * on (namespace, job) group_left ()
          max by (namespace, job) (kafka_controller_kafkacontroller_activebrokercount{job=~".*goatq.*"}))
      - record: kafka_controller_kafkacontroller_fencedbrokercount
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (goatq:controller * on (namespace, job) group_left ()
          max by (namespace, job) (kafka_controller_kafkacontroller_fencedbrokercount{job=~".*goatq.*"}))
      - record: kafka_controller_kafkacontroller_globalpartitioncount
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (goatq:controller * on (namespace, job) group_left ()
          max by (namespace, job) (kafka_controller_kafkacontroller_globalpartitioncount{job=~".*goatq.*"}))
      - record: kafka_controller_kafkacontroller_globaltopiccount
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (goatq:controller * on (namespace, job) group_left ()
          max by (namespace, job) (kafka_controller_kafkacontroller_globaltopiccount{job=~".*goatq.*"}))
      - record: kafka_controller_kafkacontroller_preferredreplicaimbalancecount
        labels: { job: kafka-controller }
        expr: >-
          sum by (env, instance) (goatq:controller * on (namespace, job) group_left ()
          max by (namespace, job) (kafka_controller_kafkacontroller_preferredreplicaimbalancecount{job=~".*goatq.*"}))
      # The dashboards look for this one on the brokers.
      - record: kafka_controller_kafkacontroller_offlinepartitionscount
        labels: { job: kafka-broker }
        expr: >-
          sum by (env, instance) (goatq:broker * on (namespace, job) group_left ()
          max by (namespace, job) (kafka_controller_kafkacontroller_offlinepartitionscount{job=~".*goatq.*"}))
