# The configuration of the service jatah. As installed, it runs one node that only this host can reach.
# /usr/share/jatah/example.yaml shows more settings. The service sets state_dir and cluster.secret_file itself.
# Limits count as soon as this file is saved. Other settings need: systemctl restart jatah

http: 127.0.0.1:8080

# For a cluster, copy /etc/jatah/secret of one node to all others. Then bind a private address, and list all nodes.
cluster:
  bind: 127.0.0.1:7946
  # join: [10.0.0.1:7946, 10.0.0.2:7946, 10.0.0.3:7946]
  # expect: 3

limits:
  - name: api
    rate: 100/min
    burst: 20
