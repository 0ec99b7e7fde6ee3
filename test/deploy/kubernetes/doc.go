// Package kubernetes tests the Helm chart and deploy/kubernetes on a real Kubernetes. Run it with .ci/run kubernetes.
//
// run.sh builds the images and starts a cluster, and says how to use another one. The tests call kubectl and helm as an
// operator would, while a pod sends load and counts the tokens of each key.
package kubernetes
