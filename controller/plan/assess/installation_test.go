package assess

import "testing"

func TestSpecProxyIsManagedInUpperAndLowerCase(t *testing.T) {
	env := map[string]string{"HTTPS_PROXY": "http://192.0.2.1:3128", "GOGC": "50"}
	for name, want := range map[string]bool{
		"HTTPS_PROXY": true, "https_proxy": true, "NO_PROXY": true, "no_proxy": true, "GOGC": true,
		"http_proxy": false, "gogc": false,
	} {
		if got := isManagedVariable(env, name); got != want {
			t.Errorf("isManagedVariable(%v, %s) = %t, want %t", env, name, got, want)
		}
	}
}
