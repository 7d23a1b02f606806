package clitest

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Trust returns the certificates of Trusted, or of the registry.
func (f *Fake) Trust(context.Context, *controllerv1.TrustRequest) (*controllerv1.TrustResponse, error) {
	if f.Registry != nil {
		return f.Registry.trustResponse(), nil
	}
	return f.Trusted, nil
}

// ListTokens returns the tokens.
func (f *Fake) ListTokens(context.Context, *controllerv1.ListTokensRequest) (*controllerv1.ListTokensResponse, error) {
	if f.Registry != nil {
		return f.Registry.listTokens(), nil
	}
	return &controllerv1.ListTokensResponse{Tokens: f.Tokens}, nil
}

// CreateToken creates a token. pve1 has a certificate already.
func (f *Fake) CreateToken(_ context.Context, req *controllerv1.CreateTokenRequest) (*controllerv1.CreateTokenResponse, error) {
	if f.Registry != nil {
		return f.Registry.createToken(req)
	}
	if req.GetName() == "pve1" && !req.GetReplace() {
		return nil, errdefs.Errorf(errdefs.ErrExists, "agent@pve1 has a certificate")
	}
	return &controllerv1.CreateTokenResponse{
		Token: "hl1_abc", Enrol: "192.0.2.10:8402",
		Status: &controllerv1.TokenStatus{Id: "0123456789ac", Name: req.GetName(), Role: req.GetRole(), Expires: timestamppb.New(StartTime.Add(req.GetTtl().AsDuration()))},
	}, nil
}

// RevokeToken accepts only one fixed token.
func (f *Fake) RevokeToken(_ context.Context, req *controllerv1.RevokeTokenRequest) (*controllerv1.RevokeTokenResponse, error) {
	if req.GetId() != "0123456789ac" {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no token %s; see: hlctl token ls", req.GetId())
	}
	return new(controllerv1.RevokeTokenResponse), nil
}

// RevokeCertificate revokes the certificates of a subject, and records the subject.
func (f *Fake) RevokeCertificate(_ context.Context, req *controllerv1.RevokeCertificateRequest) (*controllerv1.RevokeCertificateResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.RevokedSubjects = append(f.RevokedSubjects, req.GetHolder())
	if f.OnRevoke != nil {
		f.OnRevoke()
	}

	if serials := f.revokeSubject(req.GetHolder()); len(serials) > 0 {
		return &controllerv1.RevokeCertificateResponse{Serials: serials, Number: 4}, nil
	}
	if req.GetHolder() == "admin@anna" {
		return &controllerv1.RevokeCertificateResponse{
			Serials: []string{"4d"}, Number: 4, Admin: req.GetHolder(),
			Sessions: []*controllerv1.SessionStatus{{Id: "7zq2", Name: "phone", Role: "admin"}},
			Tokens:   []*controllerv1.TokenStatus{{Id: "1a2b", Name: "pve4", Role: "agent"}},
		}, nil
	}
	if req.GetHolder() == "agent@pve1" || req.GetSerial() == "2b" {
		return &controllerv1.RevokeCertificateResponse{Serials: []string{"2b"}, Number: 4}, nil
	}
	return &controllerv1.RevokeCertificateResponse{Number: 3}, nil
}

// RotateGossip counts the rotation, and reports that pve4 missed it.
func (f *Fake) RotateGossip(context.Context, *controllerv1.RotateGossipRequest) (*controllerv1.RotateGossipResponse, error) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	f.Rotated++
	return &controllerv1.RotateGossipResponse{Late: []string{"pve4"}}, nil
}

// revokeSubject revokes the valid certificates of a subject, and returns their serial numbers.
func (f *Fake) revokeSubject(subject string) []string {
	var serials []string
	for _, c := range f.Trusted.GetCertificates() {
		if c.GetRole()+"@"+c.GetName() == subject && c.GetRevoked() == nil {
			c.Revoked = timestamppb.New(f.Clock.Now())
			serials = append(serials, c.GetSerial())
		}
	}
	return serials
}

// ListAudit returns one refused call, and a second entry that echoes the request.
func (f *Fake) ListAudit(_ context.Context, req *controllerv1.ListAuditRequest) (*controllerv1.ListAuditResponse, error) {
	return &controllerv1.ListAuditResponse{Entries: []*controllerv1.AuditEntry{
		{
			Time: timestamppb.New(StartTime), Who: "admin@laptop", Method: "apply", What: "delete guest k3s-1, destroying k3s-1 and more", On: []string{"guest k3s-1", "host pve1", "host pve2", "image noble"},
			Result: "refused", Text: "it is the only server", Count: 1, Ended: timestamppb.New(StartTime.Add(time.Second)), Controller: "controller-1",
		},
		{Time: req.GetSince(), Who: "viewer@" + req.GetBy(), Method: "createtoken", What: "token for agent@pve9", Result: "denied", Count: req.GetLimit(), Controller: "controller-1"},
	}}, nil
}
