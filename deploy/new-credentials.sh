#!/bin/sh
# Creates a cluster's credentials in a new directory, for Docker, Compose or Kubernetes:
#
#   deploy/new-credentials.sh deploy/credentials
#
#   secret        encrypts the traffic between the nodes
#   tokens.yaml   is the tokens_file of the nodes, and has only the digests of the three tokens
#   take.token    is for your applications
#   read.token    is for Prometheus and the dashboard
#   admin.token   is for operators
set -eu
dir=${1:?usage: new-credentials.sh DIRECTORY}

umask 077
mkdir -- "$dir" # This fails if the directory exists, because a new secret would split a running cluster.
cd -- "$dir"
openssl rand -base64 32 >secret
echo tokens: >tokens.yaml
for role in take read admin; do
	openssl rand -hex 32 >$role.token
	digest=$(tr -d '\n' <$role.token | openssl dgst -sha256 -r | cut -d ' ' -f 1)
	echo "  - {name: $role, role: $role, sha256: '$digest'}" >>tokens.yaml
done
# A container runs as another user, and gets these files as single mounts. On the host, only you can enter the
# directory, so do not move them out of it.
chmod a+r secret tokens.yaml read.token
