# This patch lets Prometheus scrape the sidecars of sidecar.yaml, which otherwise listen only on 127.0.0.1:
#
#   kubectl patch deployment shop --patch-file deploy/kubernetes/sidecar-metrics.yaml
#
# The metrics share their port with the API, so any pod that reaches the port can read keys and spend their quotas.
# Admit only Prometheus to port 8080 in your application's NetworkPolicy.
spec:
  template:
    spec:
      initContainers:
        - name: jatah
          env:
            - {name: JATAH_HTTP, value: "0.0.0.0:8080"}
          ports:
            - {name: admin, containerPort: 8080} # Prometheus finds /metrics by this name.
