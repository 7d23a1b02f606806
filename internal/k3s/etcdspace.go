package k3s

import (
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// The alarms of etcd. Under AlarmNoSpace the whole cluster refuses writes, and under AlarmCorrupt also reads.
const (
	AlarmNoSpace = "NOSPACE"
	AlarmCorrupt = "CORRUPT"
)

var alarmText = regexp.MustCompile(`\balarm:\s*([A-Z]+)`)

// AlarmIn returns the alarm in one of the errors of etcd's status, such as "memberID:1 alarm:NOSPACE", or "".
func AlarmIn(text string) string {
	if m := alarmText.FindStringSubmatch(text); m != nil {
		return m[1]
	}
	return ""
}

// EtcdMemberHealth returns whether an etcd member is healthy. A full database is a fault of the cluster, not of its members.
func EtcdMemberHealth(e *homelabv1.EtcdMember) *homelabv1.Fact {
	if e.GetHealthy().GetCause() == homelabv1.Cause_CAUSE_ETCD_FULL {
		return fact.Yes("")
	}
	return e.GetHealthy()
}

// EtcdArg is the key of config.yaml that holds the flags of etcd.
const EtcdArg = "etcd-arg"

const (
	quotaFlag    = "quota-backend-bytes="
	defaultQuota = 2 << 30
)

// Quota returns the size limit in bytes that settings of k3s give etcd's database. A negative quota is no limit.
func Quota(config map[string]any) int64 {
	var quota int64
	for _, arg := range append(SettingValues(config[EtcdArg]), SettingValues(config[EtcdArg+"+"])...) {
		if value, ok := strings.CutPrefix(strings.TrimLeft(arg, "- "), quotaFlag); ok {
			quota, _ = strconv.ParseInt(value, 10, 64)
		}
	}
	if quota == 0 {
		return defaultQuota
	}
	return quota
}

// QuotaIn is Quota for the text of a config.yaml.
func QuotaIn(config string) int64 {
	var settings map[string]any
	_ = yaml.Unmarshal([]byte(config), &settings) // k3s does not start with such a file
	return Quota(settings)
}

// NearQuota reports whether a database has reached four fifths of its quota.
func NearQuota(bytes, quota int64) bool { return quota > 0 && bytes >= quota/5*4 }

// IsFuller reports whether database a has used more of its quota than b.
func IsFuller(a, b *homelabv1.EtcdSpace) bool {
	return float64(a.GetBytes())/float64(a.GetQuotaBytes()) > float64(b.GetBytes())/float64(b.GetQuotaBytes())
}

// RaiseQuotaAdvice says how to double a quota.
func RaiseQuotaAdvice(quota int64) remediation.Fix {
	return remediation.Manual("to raise the quota, write " + DoubledQuota(quota) + " in the Spec").Then(remediation.Apply)
}

// DoubledQuota names the flag that doubles a quota, and its key in the Spec.
func DoubledQuota(quota int64) string {
	return quotaFlag + strconv.FormatInt(2*quota, 10) + " into k3s.config." + EtcdArg
}
