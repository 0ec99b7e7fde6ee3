# Changed limits apply without a restart. Kubernetes needs a minute or two to update the mounted file.
apiVersion: v1
kind: ConfigMap
metadata:
  name: jatah
  labels: {app.kubernetes.io/name: jatah}
data:
  jatah.yaml: |
    http: 0.0.0.0:8080
    state_dir: /var/lib/jatah
    cluster:
      bind: 0.0.0.0:7946
      join: [jatah-peers:7946]    # the headless service: all pods, ready or not
      secret_file: /etc/jatah-secret/secret
      expect: 3                   # the number of replicas; a new cluster needs more than half of them
      grace: 60s
    limits:
      - name: api
        rate: 100/min
        burst: 20
