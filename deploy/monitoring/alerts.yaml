# Rules for Prometheus, for nodes that are scraped as the job `crdtmesh`.
groups:
  - name: crdtmesh
    rules:
      - alert: CrdtmeshNodeDown
        expr: up{job="crdtmesh"} == 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} does not answer."
      - alert: CrdtmeshNodeNotReady
        expr: crdtmesh_node_ready == 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} takes no calls: it starts, drains, lacks a host of its own, or its disk refused a write."
      - alert: CrdtmeshClustersApart
        expr: crdtmesh_apart_peers > 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has met another cluster of its name. Each answers from its own state."
      - alert: CrdtmeshHostVanished
        expr: crdtmesh_vanished_hosts > 0
        for: 5m
        annotations:
          summary: "A host of {{ $labels.instance }} is gone without leaving. crdtmesh status names its actors."
      - alert: CrdtmeshHostSilent
        expr: crdtmesh_silent_hosts > 0
        for: 1m
        annotations:
          summary: "A host of {{ $labels.instance }} has sent nothing since a call to it timed out. crdtmesh status names the call; restart the host if it is blocked."
      - alert: CrdtmeshDiskShort
        expr: crdtmesh_disk_free_bytes < 67108864
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left for its state. When the disk is full it takes no more updates."
      - alert: CrdtmeshStockStranded
        expr: crdtmesh_stranded_rights > 0
        for: 10m
        annotations:
          summary: "{{ $value }} items are held by nodes that were removed, replaced or restored. crdtmesh state reclaim frees them."
      - alert: CrdtmeshMemberDead
        expr: crdtmesh_nodes{state="dead"} > 0
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} misses {{ $value }} nodes. One that will not come back still counts in majorities."
      - alert: CrdtmeshNoMajority
        expr: crdtmesh_voters_spare < 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} sees no majority of the voters: locks, linearizable registers and opaque states wait. crdtmesh status names who is missing."
      - alert: CrdtmeshNotLinked
        expr: crdtmesh_link_peers < ignoring(state) (crdtmesh_nodes{state="alive"} - 1)
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} sees nodes that it has no link to: port 7947 or a certificate."
      - alert: CrdtmeshReplicasDiffer
        expr: increase(crdtmesh_replication_audit_mismatches_total[10m]) > 0
        annotations:
          summary: "{{ $labels.instance }} applied the same events as a peer and holds other bytes. Please report it."
      - alert: CrdtmeshReplicationAlarm
        expr: sum by (instance, kind) (increase(crdtmesh_replication_alarms_total[10m])) > 0
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.kind }}. The log says more."
      - alert: CrdtmeshCallsFail
        expr: >-
          sum by (instance) (rate(crdtmesh_actor_invocations_total{error_type!=""}[5m]))
          / sum by (instance) (rate(crdtmesh_actor_invocations_total[5m])) > 0.05
        for: 10m
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls at {{ $labels.instance }} fail."
      - alert: CrdtmeshLoopStalls
        expr: increase(crdtmesh_loop_stalls_total[15m]) > 3
        annotations:
          summary: "{{ $labels.instance }} stalled for half a second or more: the machine gives it too little time."
      - alert: CrdtmeshMemoryShort
        expr: increase(crdtmesh_memory_short_total[15m]) > 0
        annotations:
          summary: "{{ $labels.instance }} evicts idle actors because memory is short."
      - alert: CrdtmeshCertificateEnds
        expr: crdtmesh_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
      # Every node reports the durable work of the whole mesh, so these rules take the maximum over the nodes.
      - alert: CrdtmeshDeadLetters
        expr: max without (instance, pod) (crdtmesh_work_dead_letters) > 0
        for: 1m
        annotations:
          summary: "{{ $labels.system }}/{{ $labels.actor }} {{ $labels.action }} has {{ $value }} dead letters. crdtmesh calls lists the reasons. They are deleted after a week."
      # Paused work is not stuck. CrdtmeshWorkBacklog and CrdtmeshConsumerLag reveal a forgotten pause.
      # Neither are jobs with a rate limit and a host, which may all start and end between two scrapes.
      - alert: CrdtmeshWorkStuck
        expr: >-
          max without (instance, pod) (crdtmesh_work_oldest_waiting_seconds) > 300
          and max without (instance, pod) (max_over_time(crdtmesh_work_running[5m])) == 0
          unless ignoring (instance, pod, kind) crdtmesh_work_paused_since_seconds > 0
          unless ignoring (instance, pod, kind, action) crdtmesh_work_paused_since_seconds{action=""} > 0
          unless ignoring (instance, pod) crdtmesh_work_rate_limited > 0
        for: 1m
        annotations:
          summary: "Work for {{ $labels.system }}/{{ $labels.actor }} {{ $labels.action }} has waited for {{ $value | humanizeDuration }}, and none of it is running. Check its hosts."
      - alert: CrdtmeshRemoteUnavailable
        expr: max without (instance, pod) (crdtmesh_remote_connected) == 0
        for: 5m
        annotations:
          summary: "No node reaches the remote system {{ $labels.system }}, so its durable calls wait. crdtmesh status names the cause."
      - alert: CrdtmeshWorkBacklog
        expr: max without (instance, pod) (crdtmesh_work_oldest_waiting_seconds{kind!="message"}) > 3600
        for: 5m
        annotations:
          summary: "Work for {{ $labels.system }}/{{ $labels.actor }} {{ $labels.action }} has waited for {{ $value | humanizeDuration }}. Resume it if it is paused. Otherwise add hosts, or raise the action's limit."
      - alert: CrdtmeshConsumerLag
        expr: max without (instance, pod) (crdtmesh_consumer_lag_seconds) > 300
        for: 5m
        annotations:
          summary: "The consumer group {{ $labels.system }}/{{ $labels.actor }} is {{ $value | humanizeDuration }} behind the topic {{ $labels.topic }}."
      - alert: CrdtmeshProjectionIncomplete
        expr: max without (instance, pod) (crdtmesh_projection_missed_events) > 0
        annotations:
          summary: "The projection {{ $labels.system }}/{{ $labels.actor }} has missed {{ $value }} events of {{ $labels.source }}. crdtmesh calls lists the gaps."
      - alert: CrdtmeshProjectionLag
        expr: max without (instance, pod) (crdtmesh_projection_lag_seconds) > 300
        for: 5m
        annotations:
          summary: "The projection {{ $labels.system }}/{{ $labels.actor }} is {{ $value | humanizeDuration }} behind {{ $labels.source }}. crdtmesh status says why."
