package notify

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
)

// webService is a service whose web address, as its own pages show it, needs more than a POST of plain text.
type webService struct {
	// host matches the hosts that certainly belong to the service, and may be nil. form is what to write for them.
	host *regexp.Regexp
	form string
	// address matches a complete web address, and template turns that into the library's URL.
	address  *regexp.Regexp
	template string
}

var webServices = []webService{
	{
		host: regexp.MustCompile(`^ntfy\.sh$`), form: "https://ntfy.sh/TOPIC, or ntfy://:TOKEN@ntfy.sh/TOPIC",
		address: regexp.MustCompile(`^https://([^/]*@)?ntfy\.sh/([\w-]+)/?$`), template: "ntfy://${1}ntfy.sh/$2",
	},
	{
		host: regexp.MustCompile(`(^|\.)discord(app)?\.com$`), form: "https://discord.com/api/webhooks/ID/TOKEN",
		address: regexp.MustCompile(`^https://(?:\w+\.)?discord(?:app)?\.com/api/webhooks/(\d+)/([\w-]+)/?(\?thread_id=\d+)?$`), template: "discord://$2@$1$3",
	},
	{
		host: regexp.MustCompile(`(^|\.)slack\.com$`), form: "https://hooks.slack.com/services/TEAM/BOT/TOKEN",
		address: regexp.MustCompile(`^https://hooks\.slack\.com/services/(\w+)/(\w+)/(\w+)/?$`), template: "slack://hook:$1-$2-$3@webhook",
	},
	{
		host: regexp.MustCompile(`^(api\.telegram\.org|t\.me)$`), form: "telegram://TOKEN@telegram?chats=CHAT",
		address: regexp.MustCompile(`^https://api\.telegram\.org/bot([^/]+)/sendMessage\?chat_id=([^&]+)$`), template: "telegram://$1@telegram?chats=$2",
	},
	{address: regexp.MustCompile(`^http://([^?]+)/message\?token=([^&]+)$`), template: "gotify://$1/$2?disabletls=yes"},
	{
		host: regexp.MustCompile(`^gotify\.`), form: "https://HOST/message?token=TOKEN",
		address: regexp.MustCompile(`^https://([^?]+)/message\?token=([^&]+)$`), template: "gotify://$1/$2",
	},
	{
		host: regexp.MustCompile(`(^|\.)pushover\.net$`), form: "pushover://shoutrrr:TOKEN@USERKEY",
		address: regexp.MustCompile(`^https://api\.pushover\.net/1/messages\.json\?token=(\w+)&user=(\w+)$`), template: "pushover://shoutrrr:$1@$2",
	},
}

// toServiceURL turns a web address into the library's URL, and returns any other text unchanged. An address of no known
// service becomes a webhook that gets plain text, which also suits a self-hosted ntfy.
func toServiceURL(text string) (string, error) {
	u, err := url.Parse(text)
	isWebAddress := err == nil && isHTTP(text)
	if !isWebAddress {
		return text, nil
	}

	for _, s := range webServices {
		if s.address.MatchString(text) {
			return s.address.ReplaceAllString(text, s.template), nil
		}
		if s.host != nil && s.host.MatchString(strings.ToLower(u.Hostname())) {
			return "", fmt.Errorf("the URL of this service must have the form %s", s.form)
		}
	}
	return "generic+" + text, nil
}
