# Like alerts.test.yml, for the alerts that fire after hours. The rules are evaluated once per sample, which is faster.
rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: an upgrade that is finalized after 25 hours, without a node that returns with an old build
    interval: 1m
    input_series:
      - { series: 'flotilla_feature_level_supported{node="1"}', values: '18x1600' }
      - { series: 'flotilla_feature_level{node="1"}', values: '17x1500 18x100' }
      - { series: 'flotilla_outdated_nodes{node="1"}', values: '0x1530 1x70' }
    alert_rule_test:
      - { eval_time: 23h, alertname: FlotillaUpgradeNotFinalized, exp_alerts: [] }
      - eval_time: 24h30m
        alertname: FlotillaUpgradeNotFinalized
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "An upgrade has not been finalized for a day."
              runbook: docs/operating/alerts.md#flotillaupgradenotfinalized
      - eval_time: 26h
        alertname: FlotillaNodeOutdated
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations:
              summary: "A node is refused because its build is too old."
              runbook: docs/operating/alerts.md#flotillanodeoutdated
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 25h15m, exp_samples: [] }

  - name: copies that take an hour, and later seven hours with a short gap and a change of the sender
    interval: 1m
    input_series:
      - { series: 'flotilla_copy_remaining_bytes{node="1"}', values: '9000x59 0x59 9000x199 0x299' }
      - { series: 'flotilla_copy_remaining_bytes{node="2"}', values: '0x324 9000x214 0x79' }
    alert_rule_test:
      - eval_time: 490m
        alertname: FlotillaMovesSlow
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations:
              summary: "Replicas have been copied to other nodes for six hours."
              runbook: docs/operating/alerts.md#flotillamovesslow
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 470m, exp_samples: [] }
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="FlotillaAbsent"})', eval_time: 560m, exp_samples: [] }
