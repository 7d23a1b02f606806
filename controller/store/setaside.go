package store

import (
	"context"
	"encoding/json"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const setAsidePrefix = "specs/"

// SetAsideSpec is what earlier releases kept of a Spec when they got one with another name. Its id is its name.
type SetAsideSpec struct {
	// Cluster is the record of the Spec's cluster, or nil.
	Cluster *homelabv1.ClusterRecord `json:"cluster,omitempty"`
	// Guests are the names of the Spec's guests.
	Guests []string `json:"guests,omitempty"`
	// Endpoint is the address or name that its servers share, or empty.
	Endpoint string `json:"endpoint,omitempty"`
	// Copied is true once the Spec has the records of its cluster and its images under its id.
	Copied bool `json:"copied,omitempty"`
}

// copySetAside gives each Spec that was set aside the records that any other Spec has. It removes nothing, so that
// a rollback stays possible. The releases that set Specs aside had one set of images for all Specs.
func (d *db) copySetAside(ctx context.Context) error {
	values, _, err := d.list(ctx, setAsidePrefix)
	if err != nil {
		return err
	}
	for _, v := range values {
		aside, err := decode[SetAsideSpec](v)
		if err == nil && !aside.Copied {
			err = d.copyOneSetAside(ctx, v, aside)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *db) copyOneSetAside(ctx context.Context, v value, aside SetAsideSpec) error {
	id := SpecID(v.key[len(setAsidePrefix):])
	images, err := ImageTable{d}.All(ctx, FirstSpec)
	if err != nil {
		return err
	}
	for _, image := range images {
		if err := (ImageTable{d}).Put(ctx, nil, id, image); err != nil {
			return err
		}
	}

	aside.Copied = true
	data, err := json.Marshal(aside)
	if err != nil {
		return fmt.Errorf("store: %s: %w", v.key, err)
	}
	ops := []clientv3.Op{d.put(v.key, data)}
	if aside.Cluster != nil {
		if data, err = marshal(aside.Cluster); err != nil {
			return err
		}
		ops = append(ops, d.put(id.key("cluster"), data))
	}

	_, err = d.commitIfUnchanged(ctx, "write "+v.key, v, ops...) // otherwise another controller has done it
	return err
}
