# This file lets the Prometheus operator scrape the pods of peers.yaml. It needs a token with the role read, which the
# Secret jatah-tokens lists too:
#
#   kubectl create secret generic jatah-reader --from-file=token=deploy/credentials/read.token
#   kubectl apply -f deploy/kubernetes/peers-monitor.yaml
#
# The alerts are in ../helm/jatah/prometheus-rules.yaml, whose content is the spec of a PrometheusRule.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: hello-jatah # The job is named after this object, and the alert JatahNodeDown looks for "jatah" in the job.
  labels: {app.kubernetes.io/name: hello} # Add the labels by which your Prometheus selects PodMonitors.
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: hello}
  podMetricsEndpoints:
    - port: admin
      interval: 15s
      authorization:
        credentials: {name: jatah-reader, key: token}
