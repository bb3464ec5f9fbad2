global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [/rules/strongroom-alerts.yml, /rules/strongroom-records.yml]

alerting:
  alertmanagers:
    - static_configs: [{ targets: ["alertmanager:9093"] }]

scrape_configs:
  - job_name: strongroom
    static_configs: [{ targets: ["node-1:7402", "node-2:7402", "node-3:7402"] }]
  - job_name: strongroom-front
    static_configs: [{ targets: ["front-1:7402", "front-2:7402"] }]
