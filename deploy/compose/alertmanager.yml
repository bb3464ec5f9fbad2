# Alerts only show on Alertmanager's page until you give this receiver a mail address or a webhook.
route:
  receiver: operators
  group_by: [job, alertname]
receivers:
  - name: operators
