# Alerts when a store that is being scaled in has made no progress for 30 minutes.
# See docs/monitoring.md for the installation.
groups:
  - name: scale-in
    rules:
      - alert: PD_scale_in_stalled
        expr: |
          pd_cluster_progress{action="removing"} < 1
          and pd_cluster_progress{action="removing"} <= pd_cluster_progress{action="removing"} offset 30m
        for: 5m
        labels:
          level: warning
        annotations:
          summary: The scale-in of store {{ $labels.store }} ({{ $labels.address }}) has stalled
          description: No progress for 30 minutes. To find the cause, run ebb diagnose.
