# The Prometheus configuration of compose.yaml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  # alerts.yml expects this job name for the servers.
  - job_name: pinfold
    # The metrics of queues need the servers' pinfold.metricsToken.
    authorization: { credentials: example }
    static_configs:
      - targets: ["zoo1:7000", "zoo2:7000", "zoo3:7000"]
  - job_name: pinfold-workers
    # Compose resolves the name of a service to all of its replicas.
    dns_sd_configs:
      - { names: [worker], type: A, port: 9400 }
