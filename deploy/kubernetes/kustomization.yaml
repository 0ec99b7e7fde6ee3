# Three nodes that other pods of the namespace ask over HTTP:
#
#   deploy/new-credentials.sh deploy/credentials
#   kubectl create secret generic jatah --from-file=deploy/credentials/secret
#   kubectl create secret generic jatah-tokens --from-file=deploy/credentials/tokens.yaml
#   kubectl apply -k deploy/kubernetes
#   kubectl exec -i jatah-0 -- /jatah doctor --token-file /dev/stdin <deploy/credentials/read.token
#
# Your applications send take.token with each call.
# jatah.yaml is rendered from the Helm chart. Put your limits into its ConfigMap, in your own copy or with a patch.
# JATAH_CLUSTER_EXPECT must equal the number of replicas.
# On OpenShift, delete fsGroup, and change the port of DNS in the NetworkPolicy to 5353.
#
# embed.yaml and sidecar.yaml add a node to each pod of your application, beside the servers. peers.yaml needs no servers.
# To change the secret, run rotate-secret.sh, because replacing it splits the cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [jatah.yaml]
images: # Set newName to the image in your registry: see docs/how-to/deploy.md.
  - {name: jatah, newName: jatah, newTag: 0.1.0}
