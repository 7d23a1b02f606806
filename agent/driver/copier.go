package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Copier is a driver that makes images from templates. It sets VirtualMachine.template_disk.
type Copier interface {
	// CopyTemplate writes the disk of anybody's template into a file, as qcow2 or raw, and leaves the template as it is.
	// It is Refused if the VM is not that build of a template, before the copy or after it, and if the file would
	// exceed its limit. The copy ends with ctx.
	CopyTemplate(ctx context.Context, req *driverv1.CopyTemplateRequest, report Report) (*homelabv1.VirtualMachine, error)
}

// CopierOf returns d as a Copier. If d is not a Copier, the result answers Unsupported.
func CopierOf(d Driver) Copier {
	if c, ok := d.(Copier); ok {
		return c
	}
	return Unimplemented{}
}

// CopyTemplate implements Copier.
func (Unimplemented) CopyTemplate(context.Context, *driverv1.CopyTemplateRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

func (c *client) CopyTemplate(ctx context.Context, req *driverv1.CopyTemplateRequest, report Report) (*homelabv1.VirtualMachine, error) {
	return followCall(ctx, req, c.service.CopyTemplate, report)
}

func (s *server) CopyTemplate(req *driverv1.CopyTemplateRequest, stream driverv1.DriverService_CopyTemplateServer) error {
	return streamCall(req, stream, CopierOf(s.driver).CopyTemplate)
}
