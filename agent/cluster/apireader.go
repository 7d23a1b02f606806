package cluster

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// maxPageBytes bounds a page of 500 objects, in bytes.
const maxPageBytes = 64 << 20

// pageTimeout bounds the request for one page.
const pageTimeout = 15 * time.Second

// apiReader lists the objects of a cluster through one of its servers. A drain reads several lists every second or two, and each
// start of kubectl costs a small guest more time than the request. So apiReader connects through SSH, with the server's kubeconfig,
// which the agent keeps only in memory. It runs kubectl only where that connection does not work.
type apiReader struct {
	sh        *guest.Shell
	server    string
	transport *http.Transport // nil if only kubectl is used
}

// openAPIReader returns a reader that can be used until sh is closed.
func openAPIReader(ctx context.Context, sh *guest.Shell) *apiReader {
	api := &apiReader{sh: sh}
	if sh.Conn() == nil {
		return api
	}

	res, _ := sh.Run(ctx, k3s.ReadFileScript(k3s.Kubeconfig), nil) // after a failure, kubectl reports the cause
	if server, config, err := k3s.ParseKubeconfig(res.Stdout); err == nil {
		api.server = server
		api.transport = &http.Transport{TLSClientConfig: config, DialContext: sh.Conn().DialContext}
	}
	return api
}

// list reads all pages of a collection.
func list[T any](ctx context.Context, api *apiReader, c k3s.Collection) (all []T, err error) {
	next := ""
	for {
		page, err := api.readPage(ctx, c, next)
		if err != nil {
			return nil, err
		}

		var items []T
		items, next, err = k3s.ParsePage[T](page)
		if err != nil {
			return nil, errNoAnswer(err)
		}
		all = append(all, items...)
		if next == "" {
			return all, nil
		}
	}
}

func (api *apiReader) readPage(ctx context.Context, c k3s.Collection, next string) ([]byte, error) {
	if api.transport != nil && c != k3s.AllPolicies {
		ctx, cancel := context.WithTimeout(ctx, pageTimeout)
		defer cancel()

		page, err := api.get(ctx, k3s.PagePath(c, next))
		if err == nil {
			return page, nil
		}
		if ctx.Err() != nil { // kubectl would wait as long again
			return nil, errNoAnswer(fmt.Errorf("get %s: %w", c, ctx.Err()))
		}
	}

	res, err := api.sh.RunLong(ctx, k3s.PageScript(c, next), maxPageBytes)
	if err != nil {
		return nil, err
	}
	if res.Exit != 0 {
		return nil, errNoAnswer(res.Check("get " + string(c)))
	}
	return res.Stdout, nil
}

func (api *apiReader) get(ctx context.Context, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, api.server+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := api.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("get %s: %s", path, resp.Status)
	}
	return io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxPageBytes))
}

func errNoAnswer(err error) error {
	return errdefs.Unknownf("the k3s API does not respond: %w", err)
}
