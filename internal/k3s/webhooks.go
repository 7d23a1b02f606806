package k3s

import (
	"fmt"
	"regexp"
)

// WebhookKind is the kind of object that configures admission webhooks.
type WebhookKind string

// WebhookKinds has both kinds.
var WebhookKinds = []WebhookKind{"validatingwebhookconfiguration", "mutatingwebhookconfiguration"}

// Collection returns the path of all such objects.
func (k WebhookKind) Collection() Collection {
	return Collection("/apis/admissionregistration.k8s.io/v1/" + k + "s")
}

// WebhookConfiguration is an object of either kind.
type WebhookConfiguration struct {
	Metadata struct{ Name string }
	Webhooks []struct{ Name string }
}

var webhookErrorPattern = regexp.MustCompile(`failed calling webhook "?([a-z0-9.-]+)`)

// UnreachableWebhook returns the webhook that kubectl's error names as unreachable, or "".
func UnreachableWebhook(message string) string {
	if match := webhookErrorPattern.FindStringSubmatch(message); match != nil {
		return match[1]
	}
	return ""
}

var denialPattern = regexp.MustCompile(`(admission webhook|ValidatingAdmissionPolicy) ["']([a-z0-9.-]+)["'].* denied`)

// DeniedBy names the webhook or policy that has denied a request according to kubectl's error, or returns "".
func DeniedBy(message string) string {
	if match := denialPattern.FindStringSubmatch(message); match != nil {
		return match[1] + " " + match[2]
	}
	return ""
}

// IgnoreWebhookCommand returns the command after which requests pass while a webhook is unreachable.
func IgnoreWebhookCommand(kind WebhookKind, configuration, webhook string) []string {
	patch := fmt.Sprintf(`{"webhooks":[{"name":%q,"failurePolicy":"Ignore"}]}`, webhook)
	return []string{"k3s", "kubectl", "patch", string(kind), configuration, "-p", patch}
}
