package pve

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/pve/cluster"
	"github.com/homeiac/homelab/lab/pve/fail"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/lab/pve/schema"
)

// APIClosedFile is in a host's folder while its pveproxy does not listen.
const APIClosedFile = "api-closed"

const (
	// idleTimeout is how long pveproxy keeps a connection without a request.
	idleTimeout = 5 * time.Second
	// refusalDelay is how long the real pveproxy delays a 401 or 595.
	refusalDelay = 3 * time.Second
)

// apiAnswer is an answer of pveproxy. The reason of an error is in its status line.
type apiAnswer struct {
	code   int
	reason string
	body   map[string]any // nil for none
}

func errorAnswer(code int, reason string) apiAnswer {
	return apiAnswer{code, reason, map[string]any{"data": nil, "message": reason + "\n"}}
}

// AddToken creates a user with the token USER!NAME. role is the user's role on /, or "".
func (h *Host) AddToken(id, secret, role string) error {
	return cluster.AddToken(h.Node, id, secret, role)
}

// ServeAPI answers the requests on one connection as pveproxy does, and closes it. Only GET with a token is
// simulated. It writes HTTP itself, because net/http allows no reason in the status line.
func ServeAPI(hostDir string, conn net.Conn) {
	defer conn.Close()
	for in := bufio.NewReader(conn); ; {
		_ = conn.SetReadDeadline(time.Now().Add(idleTimeout))
		req, err := http.ReadRequest(in)
		if err != nil {
			return
		}
		_, _ = io.Copy(io.Discard, req.Body)

		h, err := Open(hostDir)
		if err != nil {
			return
		}
		got := h.answer(req)
		head := fmt.Sprintf("HTTP/1.1 %d %s\r\nServer: pve-api-daemon/3.0\r\n", got.code, got.reason)
		body := ""
		if got.body != nil {
			head += "Content-Type: application/json;charset=UTF-8\r\n"
			body = node.CompactJSON(got.body)
		} else if h.Config().QMCost == "real" {
			time.Sleep(refusalDelay)
		}
		if _, err := fmt.Fprintf(conn, "%sContent-Length: %d\r\n\r\n%s", head, len(body), body); err != nil {
			return
		}
	}
}

func (h *Host) answer(req *http.Request) apiAnswer {
	token, given := strings.CutPrefix(req.Header.Get("Authorization"), "PVEAPIToken=")
	if !given {
		return apiAnswer{code: http.StatusUnauthorized, reason: "No ticket"}
	}

	rights := cluster.Authenticate(h.Node, token)
	path := strings.TrimPrefix(req.URL.Path, "/api2/json")
	switch {
	case rights == nil:
		return apiAnswer{code: http.StatusUnauthorized, reason: "Authentication failed!"}
	case req.Method != http.MethodGet:
		return errorAnswer(http.StatusForbidden, "Permission check failed")
	case path == "/access/permissions":
		all := rights.Effective()
		if one := req.URL.Query().Get("path"); one != "" {
			all = map[string]map[string]int{one: rights.PrivilegesOn(one)}
		}
		return apiAnswer{http.StatusOK, "OK", map[string]any{"data": all}}
	}

	if err := node.Refresh(h.Pmxcfs()); err != nil {
		return errorAnswer(http.StatusInternalServerError, err.Error())
	}
	r := h.program(h.DaemonCall())
	target, err := r.onNode(nodeIn(path))
	switch {
	case errors.Is(err, errNodeOff):
		return apiAnswer{code: 595, reason: "No route to host"}
	case err != nil:
		return errorAnswer(http.StatusInternalServerError, err.Error())
	case target != r && target.apiClosed():
		return apiAnswer{code: 595, reason: "Connection refused"}
	}
	return target.get(req, path, rights)
}

func (r *program) apiClosed() bool {
	_, err := os.Stat(filepath.Join(r.Config().LabDir, "hosts", r.Config().Name, APIClosedFile))
	return err == nil
}

// get runs the endpoint of a path, as far as the rights allow.
func (r *program) get(req *http.Request, path string, rights *cluster.Rights) apiAnswer {
	e, p, err := r.route("get", path)
	if err != nil {
		reason := fmt.Sprintf("Method 'GET %s' not implemented", path)
		return apiAnswer{http.StatusNotImplemented, reason, map[string]any{"data": nil, "message": reason}}
	}
	if object, privilege := requiredPrivilege(e.Pattern, p); object != "" && !rights.Has(object, privilege) {
		return errorAnswer(http.StatusForbidden, fmt.Sprintf("Permission check failed (%s, %s)", object, privilege))
	}

	query := schema.Params{}
	for key := range req.URL.Query() {
		query[key] = req.URL.Query().Get(key)
		p[key] = req.URL.Query().Get(key)
	}

	var data any
	if err = schema.CheckParams(e.Options, query); err == nil {
		data, err = e.Run(p)
	}
	var bad *fail.BadParams
	switch {
	case errors.As(err, &bad):
		got := errorAnswer(http.StatusBadRequest, "Parameter verification failed.")
		got.body["errors"] = bad.Faults
		return got
	case err != nil:
		reason, _, _ := strings.Cut(err.Error(), "\n")
		return errorAnswer(http.StatusInternalServerError, reason)
	}

	if list, ok := data.([]any); ok {
		data = slices.DeleteFunc(list, func(entry any) bool { return isHiddenFromToken(e.Pattern, entry, rights) })
	}
	return apiAnswer{http.StatusOK, "OK", map[string]any{"data": data}}
}

// requiredPrivilege returns the privilege without which an endpoint answers 403, and the path on which it is needed.
func requiredPrivilege(pattern string, p schema.Params) (object, privilege string) {
	switch {
	case p["vmid"] != "":
		return "/vms/" + p["vmid"], "VM.Audit"
	case p["storage"] != "":
		return "/storage/" + p["storage"], "Datastore.Audit"
	case pattern == "nodes/{node}/status", p["iface"] != "":
		return "/nodes/" + p["node"], "Sys.Audit"
	case pattern == "cluster/status", strings.HasPrefix(pattern, "cluster/ha/"):
		return "/", "Sys.Audit"
	}
	return "", ""
}

// isHiddenFromToken reports whether a list omits an entry, because the token may not see it.
func isHiddenFromToken(pattern string, entry any, rights *cluster.Rights) bool {
	m, _ := entry.(map[string]any)
	switch {
	case pattern == "access/acl":
		return !rights.Has("/access", "Sys.Audit")
	case m["vmid"] != nil:
		return !rights.Has(fmt.Sprint("/vms/", m["vmid"]), "VM.Audit")
	case m["storage"] != nil:
		return !rights.Has(fmt.Sprint("/storage/", m["storage"]), "Datastore.Audit")
	case m["poolid"] != nil:
		return !rights.Has(fmt.Sprint("/pool/", m["poolid"]), "Pool.Audit")
	case m["iface"] != nil && m["type"] != "eth":
		return !rights.Has(fmt.Sprint("/sdn/zones/localnetwork/", m["iface"]), "SDN.Audit")
	}
	return false
}
