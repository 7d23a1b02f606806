package pve

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/lab/pve/node"
)

// The simulated pveproxy refuses, hides and fails as the recorded one did.
func TestProxyAnswersAsRecorded(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	dir := t.TempDir()
	for i, name := range []string{"pve1", "pve2", "pve3"} {
		must(NewHost(node.Config{Name: name, LabDir: dir, Address: fmt.Sprint("10.77.0.1", i+1), Cluster: "rig"}))
	}
	h, err := Open(filepath.Join(dir, "hosts", "pve1"))
	must(err)
	const secret = "00000000-0000-0000-0000-000000000000"
	must(h.AddToken("drv@pve!t1", secret, "Administrator"))
	must(h.AddToken("other@pve!weak", secret, ""))
	if h.Run(t.Context(), strings.Fields("qm create 150"), nil, io.Discard, io.Discard) != 0 {
		t.Fatal("no VM")
	}

	archive, err := txtar.ParseFile("testdata/api.txtar")
	must(err)
	for _, f := range archive.Files {
		number := f.Name[:2]
		// The bodies of the second group hold values of the recorded machine.
		whole := slices.Contains(strings.Fields("01 08 12 13 22 49 50 54"), number)
		if !whole && !slices.Contains(strings.Fields("07 09 10 11 14 15 16"), number) {
			continue
		}

		var record struct {
			Request struct {
				Method, URL string
				Headers     map[string]string
			}
			Response struct {
				Status string `json:"status_line"`
				Body   any
			}
		}
		must(json.Unmarshal(f.Data, &record))
		if number == "54" {
			must(node.SetMembers(h.Pmxcfs(), map[string]bool{"pve1": true, "pve2": false, "pve3": true}, true))
		}

		client, server := net.Pipe()
		go ServeAPI(filepath.Join(dir, "hosts", "pve1"), server)
		token := strings.Replace(record.Request.Headers["Authorization"], "drv@pve!weak", "other@pve!weak", 1)
		fmt.Fprintf(client, "%s %s HTTP/1.1\r\nHost: pve1\r\nAuthorization: %s\r\n\r\n", record.Request.Method, record.Request.URL, token)
		resp, err := http.ReadResponse(bufio.NewReader(client), nil)
		must(err)
		var body any = ""
		_ = json.NewDecoder(resp.Body).Decode(&body) // some answers have no body
		must(errors.Join(resp.Body.Close(), client.Close()))

		if got := "HTTP/1.1 " + resp.Status; got != record.Response.Status {
			t.Errorf("%s: status = %q, want %q", f.Name, got, record.Response.Status)
		}
		if whole && !reflect.DeepEqual(body, record.Response.Body) {
			t.Errorf("%s: body = %v, want %v", f.Name, body, record.Response.Body)
		}
	}
}
