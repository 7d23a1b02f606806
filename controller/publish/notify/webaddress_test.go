package notify

import (
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// newService contacts none of these services.
func TestWebAddressBecomesTheURLOfItsService(t *testing.T) {
	const slackToken = "aaaaaaaaaaaaaaaaaaaaaaaa"
	for address, want := range map[string]string{
		"https://ntfy.sh/my-topic":                                             "ntfy://ntfy.sh/my-topic",
		"https://anna:word@ntfy.sh/my-topic/":                                  "ntfy://anna:word@ntfy.sh/my-topic",
		"https://discord.com/api/webhooks/123/to-ken":                          "discord://to-ken@123",
		"https://ptb.discordapp.com/api/webhooks/123/token?thread_id=4":        "discord://token@123?thread_id=4",
		"https://hooks.slack.com/services/TAAAAAAAA/BAAAAAAAA/" + slackToken:   "slack://hook:TAAAAAAAA-BAAAAAAAA-" + slackToken + "@webhook",
		"https://api.telegram.org/bot123:token/sendMessage?chat_id=-45":        "telegram://123:token@telegram?chats=-45",
		"https://push.example.org/gotify/message?token=Atoken":                 "gotify://push.example.org/gotify/Atoken",
		"http://gotify.example.org:81/message?token=Atoken":                    "gotify://gotify.example.org:81/Atoken?disabletls=yes",
		"https://api.pushover.net/1/messages.json?token=apitoken&user=userkey": "pushover://shoutrrr:apitoken@userkey",
		"https://ntfy.example.org/my-topic":                                    "generic+https://ntfy.example.org/my-topic",
		"http://192.0.2.20:8123/api/webhook/x":                                 "generic+http://192.0.2.20:8123/api/webhook/x",
		"ntfy://ntfy.sh/my-topic":                                              "ntfy://ntfy.sh/my-topic",
	} {
		s, err := newService(address)
		expect.NoError(t, address, err)
		expect.Equal(t, address, s.url, want)
	}
}

func TestOtherAddressOfAKnownServiceGetsTheRightForm(t *testing.T) {
	for address, form := range map[string]string{
		"https://ntfy.sh/":                      "https://ntfy.sh/TOPIC",
		"https://discord.com/channels/hunter2":  "https://discord.com/api/webhooks/ID/TOKEN",
		"https://app.slack.com/client/hunter2":  "https://hooks.slack.com/services/",
		"https://api.telegram.org/bot1:hunter2": "telegram://TOKEN@telegram?chats=CHAT",
		"https://gotify.example.org/#/hunter2":  "https://HOST/message?token=TOKEN",
		"ntfy.sh/hunter2":                       "https://... or SERVICE://...",
	} {
		_, err := newService(address)
		expect.ErrorText(t, address, err, form)
		wantNoSecret(t, err)
	}
}
