rule_files: [../../../../examples/prometheus/scale-in.rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'pd_cluster_progress{action="removing",store="4",address="stalled"}', values: 0.4x60}
      - {series: 'pd_cluster_progress{action="removing",store="5",address="moving"}', values: 0+0.01x60}
      - {series: 'pd_cluster_progress{action="removing",store="6",address="finished"}', values: 1x60}
      - {series: 'pd_cluster_progress{action="preparing",store="7",address="joining"}', values: 0.4x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}
      - expr: count by (store) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples: [{labels: '{store="4"}', value: 1}]
