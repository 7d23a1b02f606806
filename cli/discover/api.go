package discover

import (
	"context"
	"fmt"

	"github.com/homeiac/homelab/internal/pve/parse"
)

// API is Proxmox's REST API, with a token. Get returns the data of a path. It returns ErrNotFound for a guest that
// does not exist.
type API interface {
	Get(ctx context.Context, path string) ([]byte, error)
}

// ClusterByAPI inspects all nodes of a Proxmox cluster. It first checks the token's rights, and returns ErrNoRights
// if they do not allow reading the nodes.
func ClusterByAPI(ctx context.Context, api API) (*Cluster, error) {
	from := apiSource{api}
	hidden, err := checkRights(ctx, from)
	if err != nil {
		return nil, err
	}
	return inspectCluster(ctx, from, hidden)
}

type apiSource struct{ api API }

func (s apiSource) get(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	return s.api.Get(ctx, path)
}

// config asks for the path pending, because the path config merges the pending changes into the current settings.
func (s apiSource) config(ctx context.Context, guest resource) ([]byte, error) {
	path := fmt.Sprintf("/nodes/%s/%s/%d/pending", guest.Node, guest.Type, guest.VMID)
	data, err := s.get(ctx, path)
	if err != nil {
		return nil, err
	}
	text, err := parse.FileOfPending(data)
	if err != nil {
		return nil, notJSONError(topic(path), err)
	}
	return text, nil
}
