apiVersion: 1
providers:
  - { name: strongroom, folder: Strongroom, type: file, options: { path: /dashboards } }
