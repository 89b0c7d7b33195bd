# Scrapes three nodes and loads the alert rules. Dashboards and alerts identify nodes by the `node` label. Start
# Prometheus with --enable-feature=exemplar-storage to keep the links from latency histograms to traces.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: flotilla
    # Add a target for each node that joins, and delete the target of a removed node.
    static_configs:
      - targets: ['node-1:7601']
        labels: { node: '1' }
      - targets: ['node-2:7601']
        labels: { node: '2' }
      - targets: ['node-3:7601']
        labels: { node: '3' }
