# This patch lets Prometheus scrape the sidecars of sidecar.yaml, which otherwise listen only on 127.0.0.1:
#
#   kubectl patch deployment shop --patch-file deploy/kubernetes/sidecar-metrics.yaml
#
# The metrics share their port with the API, so the port then requires the tokens of the servers. Before you apply the
# patch, make your application send a token with the role take.
spec:
  template:
    spec:
      initContainers:
        - name: jatah
          env:
            - {name: JATAH_HTTP, value: "0.0.0.0:8080"}
            - {name: JATAH_TOKENS_FILE, value: /etc/jatah-tokens/tokens.yaml}
          ports:
            - {name: admin, containerPort: 8080} # Prometheus finds /metrics by this name.
          volumeMounts:
            - {name: jatah-tokens, mountPath: /etc/jatah-tokens, readOnly: true}
      volumes:
        - name: jatah-tokens
          secret: {secretName: jatah-tokens, defaultMode: 0440}
