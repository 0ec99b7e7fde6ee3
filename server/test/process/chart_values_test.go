//go:build system

package process

import (
	"fmt"
	"strings"
	"testing"
)

const (
	podSpec   = "StatefulSet.spec.template.spec."
	nodeSpec  = podSpec + "containers.jatah."
	hookSpec  = "Job.spec.template.spec.containers.check."
	zoneValue = nodeSpec + "env.JATAH_CLUSTER_ZONE."
)

// renderFields renders the release "shop". It returns the text of each field by its path, which begins with the kind
// of the object. An item of a list goes by its name, or else by its index. Of each kind, the last object counts.
func renderFields(t *testing.T, args ...string) map[string]string {
	t.Helper()
	fields := map[string]string{}
	rendered := helmTemplate(t, append([]string{"shop", chartDir, "--namespace", "prod"}, args...)...)
	for _, o := range documents[map[string]any](t, rendered) {
		flatten(fields, fmt.Sprint(o["kind"]), o)
	}
	return fields
}

func flatten(fields map[string]string, path string, value any) {
	switch v := value.(type) {
	case map[string]any:
		for key, item := range v {
			flatten(fields, path+"."+key, item)
		}
	case []any:
		for i, item := range v {
			object, _ := item.(map[string]any)
			name, named := object["name"]
			if !named {
				name = i
			}
			flatten(fields, fmt.Sprint(path, ".", name), item)
		}
	default:
		fields[path] = fmt.Sprint(v)
	}
}

const minimal = "--set existingSecret=s,tokens.secretName=t"

// chartCases has the arguments of Helm, and the fields that they must give. An empty text stands for no such field.
var chartCases = []struct {
	name, args string
	want       map[string]string
}{
	{"defaults", minimal, map[string]string{
		"ServiceAccount.metadata.name":                      "shop-jatah",
		podSpec + "serviceAccountName":                      "shop-jatah",
		podSpec + "automountServiceAccountToken":            "false",
		podSpec + "securityContext.runAsNonRoot":            "true",
		podSpec + "securityContext.runAsUser":               "",
		podSpec + "securityContext.runAsGroup":              "",
		podSpec + "securityContext.fsGroup":                 "65532",
		zoneValue + "valueFrom.fieldRef.fieldPath":          "metadata.labels['topology.kubernetes.io/zone']",
		podSpec + "topologySpreadConstraints.0.topologyKey": "topology.kubernetes.io/zone",
		// A machine that lacks the label of one constraint counts for none.
		podSpec + "topologySpreadConstraints.1.topologyKey": "",
		ownAntiAffinity: "kubernetes.io/hostname",
		"NetworkPolicy.spec.egress.1.ports.0.port": "53",
		nodeSpec + "resources.limits.cpu":          "",

		// Instances dial the Service over TCP, and no server dials them.
		"Service.spec.ports.tcp-cluster.port":                                        "7946",
		"NetworkPolicy.spec.ingress.1.from.0.podSelector.matchLabels.jatah-instance": "true",
		"NetworkPolicy.spec.ingress.1.ports.0.protocol":                              "TCP",
		"NetworkPolicy.spec.ingress.1.ports.1.protocol":                              "",
		"NetworkPolicy.spec.egress.0.to.1.podSelector.matchLabels.jatah-instance":    "",
	}},
	{"exposed API", minimal + ",service.type=LoadBalancer", map[string]string{
		"Service.spec.ports.http.port":        "8080",
		"Service.spec.ports.tcp-cluster.port": "",
	}},
	{"no tokens", "--set existingSecret=s,insecureHTTP=true", map[string]string{
		nodeSpec + "env.JATAH_INSECURE_HTTP.value": "true",
		nodeSpec + "env.JATAH_TOKENS_FILE.value":   "",
	}},
	{"OpenShift", minimal + " --api-versions security.openshift.io/v1", map[string]string{
		podSpec + "securityContext.runAsNonRoot":   "true",
		podSpec + "securityContext.fsGroup":        "",
		"NetworkPolicy.spec.egress.1.ports.0.port": "5353",
	}},
	{"all parts", "--values " + chartDir + "/ci/all-values.yaml", map[string]string{
		"StatefulSet.metadata.name":                "limits",
		"Secret.immutable":                         "true",
		"StatefulSet.spec.serviceName":             "limits-peers",
		nodeSpec + "env.JATAH_CLUSTER_JOIN.value":  "limits-peers:7946",
		podSpec + "securityContext.runAsUser":      "4000",
		podSpec + "securityContext.fsGroup":        "5000",
		podSpec + "volumes.limits.configMap.name":  "more-limits",
		nodeSpec + "volumeMounts.limits.mountPath": "/etc/jatah-limits",
		nodeSpec + "env.JATAH_LIMITS_DIR.value":    "/etc/jatah-limits",
		ownAntiAffinity:                            "kubernetes.io/hostname",
		podSpec + "topologySpreadConstraints.0.labelSelector.matchLabels.app.kubernetes.io/instance": "shop",
		"ServiceAccount.metadata.annotations.example.com/team":                                       "shop",
		// The alerts look for "jatah" in the job.
		"ServiceMonitor.spec.endpoints.0.relabelings.0.replacement": "prod/limits/jatah",

		"PodMonitor.spec.podMetricsEndpoints.0.relabelings.0.replacement":      "prod/limits/jatah/instances",
		"PodMonitor.spec.podMetricsEndpoints.0.authorization.credentials.name": "limits-reader",
		"PodMonitor.spec.namespaceSelector.matchNames.0":                       "shop",
		// embed.yaml has this label and this port.
		"PodMonitor.spec.selector.matchLabels.jatah-instance": "true",
		"PodMonitor.spec.podMetricsEndpoints.0.port":          "admin",

		"NetworkPolicy.spec.ingress.3.from.0.podSelector.matchExpressions.0.values.0": "prometheus",
		"NetworkPolicy.spec.ingress.3.ports.0.port":                                   "8080",
		"PrometheusRule.spec.groups.jatah-records.rules.0.record":                     "job_limit:jatah_decisions:rate5m",
		"Job.spec.template.spec.volumes.limits.configMap.optional":                    "true",
		podSpec + "volumes.limits.configMap.optional":                                 "",
	}},
	{"large nodes", minimal + ",resources.requests.cpu=4,resources.limits.memory=8Gi", map[string]string{
		"Job.metadata.annotations.helm.sh/hook": "pre-install,pre-upgrade,pre-rollback",
		nodeSpec + "resources.requests.cpu":     "4",
		hookSpec + "resources.requests.cpu":     "10m",
		hookSpec + "resources.requests.memory":  "32Mi",
		hookSpec + "resources.limits.memory":    "128Mi",
	}},
	{"own choices", minimal + ",nameOverride=limiter,serviceAccount.create=false,zoneFieldPath= " +
		"--set-json affinity.podAntiAffinity={}", map[string]string{
		"StatefulSet.metadata.name":                    "shop-limiter",
		"Service.spec.selector.app.kubernetes.io/name": "limiter",
		"ServiceAccount.kind":                          "",
		podSpec + "serviceAccountName":                 "default",
		zoneValue + "name":                             "",
		ownAntiAffinity:                                "",
	}},
}

const ownAntiAffinity = podSpec +
	"affinity.podAntiAffinity.preferredDuringSchedulingIgnoredDuringExecution.0.podAffinityTerm.topologyKey"

func TestTheChartFollowsItsValues(t *testing.T) {
	besideOthers(t)
	for _, c := range chartCases {
		t.Run(c.name, func(t *testing.T) {
			got := renderFields(t, strings.Fields(c.args)...)
			for path, want := range c.want {
				if got[path] != want {
					t.Errorf("%s is %q, want %q", path, got[path], want)
				}
			}
		})
	}
}
