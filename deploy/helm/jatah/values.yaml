# How many nodes. A cluster of one has nobody to take over from it.
replicas: 3

image:
  repository: jatah # yours: docker build -f deploy/Dockerfile -t ... .
  tag: "" # default: the version of the chart's application
  pullPolicy: IfNotPresent
  pullSecrets: [] # names

# Fields of jatah.yaml, docs/reference/configuration.md. The chart sets http, node, state_dir, max_memory, tls, tokens_file, and bind, join, advertise, expect and secret_file of cluster.
# Limits that change here count without a restart, a minute or two after the upgrade; the rest restarts pods one by one.
config:
  cluster:
    name: jatah
    grace: 60s
  limits:
    - name: api
      rate: 100/min
      burst: 20

# Only more than half of so many nodes found a cluster. -1: as many as replicas, unless that is 2; 0: any number.
expect: -1

# What the nodes encrypt their traffic with: the name of a Secret, and the key in it. Make it before:
#   kubectl create secret generic jatah --from-literal=secret="$(openssl rand -base64 32)"
# Or give the value here, base64 of 16, 24 or 32 bytes, and it is kept in a Secret of the release.
existingSecret: ""
secretKey: secret
secret: ""

# TLS of the HTTP API, from a Secret of type kubernetes.io/tls.
tls:
  secretName: "" # default: plain HTTP
  clientCA: false # the Secret has ca.crt, which signs certificates of clients
  clientAuth: request # or require: then probes ask by command, with the node's own certificate, which ca.crt must have signed and which must be good for 127.0.0.1

# Tokens of those who call, from a Secret that has a tokens file. Its name and the key in it.
tokens:
  secretName: ""
  key: tokens.yaml

persistence:
  enabled: true # what was used survives a stop of all pods
  size: 1Gi
  storageClass: "" # default: that of the cluster

service:
  type: ClusterIP
  port: 8080
  annotations: {}

resources:
  requests: {cpu: 250m, memory: 256Mi}
  limits: {memory: 256Mi} # none of processor time: a node that is throttled for a third of a second counts as paused
maxMemory: 80MiB # for keys, max_memory: four fifths of what the limit has beyond 150 MiB, docs/how-to/bound-memory.md. A flood of keys must not end the node
goMemLimit: 230MiB # nine tenths of the limit

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

networkPolicy:
  enabled: true
  from: [{podSelector: {}}] # who may ask: all pods of the namespace

serviceMonitor: # needs the Prometheus operator
  enabled: false
  interval: 15s
  labels: {}
  tokenSecret: {} # name and key of a Secret with a token of a role that may read, where there are tokens
prometheusRule: # the groups of deploy/prometheus-rules.yaml
  enabled: false
  labels: {}
  groups: [] # helm install ... -f rules.yaml, where they stand under prometheusRule

logFormat: json
logLevel: info

extraEnv: []
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
topologySpreadConstraints: [] # default: over machines and zones, as far as possible
preStopSeconds: 5 # how long a pod still decides while its address leaves the endpoints
