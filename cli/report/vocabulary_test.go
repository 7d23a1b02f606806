package report

import "testing"

func TestMessageKeepsOnlyKnownWords(t *testing.T) {
	v := newVocabulary([]string{"k3s-1", "pve1", "tank"})
	for message, want := range map[string]filtered{
		"": "",
		"Storage tank on pve1 is full: 1.5 GiB (2 %) free after 5m0s":                            "Storage tank on pve1 is full: 1.5 GiB (2 %) free after 5m0s",
		"k3s-1's version is v1.35.0+k3s1, and etcd's is not":                                     "k3s-1's version is v1.35.0+k3s1, and etcd's is not",
		"join k3s-1: dial tcp 192.0.2.7:22: connection refused":                                  "join k3s-1: dial tcp …: connection refused",
		"fetch https://me:pass@example.org/image?token=secret: 403 Forbidden":                    "fetch …: 403 Forbidden",
		"HTTPS_PROXY=http://user:password@proxy failed":                                          "… failed",
		"the password hunter2 hunter3 is wrong, and so is 4711":                                  "the password … is wrong, and so is …",
		"cloud-init failed in k3s-1\nthe password is open the door":                              "cloud-init failed in k3s-1",
		`cloud-init failed: "the "first" key" is wrong`:                                          "cloud-init failed: … is wrong",
		"cloud-init failed: 'open the door' is wrong":                                            "cloud-init failed: … is wrong",
		`cloud-init failed: "open the door`:                                                      "cloud-init failed: …",
		"verify k3s-1 on pve1: systemctl restart k3s: exit 1":                                    "verify k3s-1 on pve1: …: exit 1",
		"verify k3s-1 on pve1: systemctl restart k3s\nsystemctl: exit 1":                         "verify k3s-1 on pve1: …",
		"k3s-1 has failed its verify commands: open: exit 2; the door: exit 7, still after 10 s": "k3s-1 has failed its verify commands: …: exit 7, still after 10 s",
		"the **guest** says <b>no</b> [here]() \xff":                                             "the … says …) …",
	} {
		if got := v.filter(message); got != want {
			t.Errorf("%q\n got %q\nwant %q", message, got, want)
		}
	}
}
