# The configuration of the service jatah. As installed, it runs one node that only this host can reach.
# /usr/share/jatah/example.yaml shows more settings. Validate this file with: jatah check /etc/jatah/jatah.yaml
# Limits count as soon as this file is saved. Other settings need: systemctl restart jatah
# The service runs as the user jatah. Add secrets, tokens and keys with: install -m 640 -g jatah FILE /etc/jatah/

http: 127.0.0.1:8080 # For other hosts, write a private address, and add: tokens_file: tokens.yaml
state_dir: /var/lib/jatah

# For a cluster, copy /etc/jatah/secret of one node to all others. Then bind a private address, and list all nodes.
cluster:
  secret_file: /etc/jatah/secret
  bind: 127.0.0.1:7946
  # join: [10.0.0.1:7946, 10.0.0.2:7946, 10.0.0.3:7946]
  # expect: 3

limits:
  - name: api
    rate: 100/min
    burst: 20
