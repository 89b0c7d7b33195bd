# Dashboards are provisioned from files, which are the source of truth.
apiVersion: 1
providers:
  - name: flotilla
    folder: Flotilla
    type: file
    allowUiUpdates: false
    options:
      path: /var/lib/grafana/dashboards
