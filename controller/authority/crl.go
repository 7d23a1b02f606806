package authority

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

// revocationAttempts bounds how often a list is signed again because another controller
// changed it meanwhile.
const revocationAttempts = 8

// revokeSerials adds certificates to the revocation list, stores the list, and sends it to the agents. It returns the
// serial numbers that were new.
func (a *Authority) revokeSerials(ctx context.Context, serials ...string) ([]string, error) {
	more := make(map[string]time.Time, len(serials))
	for _, s := range serials {
		more[s] = a.now().UTC().Truncate(time.Second)
	}
	return a.updateCRL(ctx, more, -1)
}

// updateCRL signs a list that also has the serial numbers in more, with their times of revocation. The new list
// gets a number higher than above.
func (a *Authority) updateCRL(ctx context.Context, more map[string]time.Time, above int64) ([]string, error) {
	ca := a.issuing.currentCA()
	if ca == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this controller has no issuing CA, and cannot sign a list of revoked certificates")
	}

	for range revocationAttempts {
		text, version, err := a.store.Trust.Revocations(ctx)
		if err != nil {
			return nil, err
		}
		stored, err := parseCRL(text)
		if err != nil {
			return nil, err
		}

		mine := a.creds.Revocations()
		all := mine.Serials()
		maps.Copy(all, stored.Serials())
		var added []string
		for serial, at := range more {
			if _, ok := all[serial]; !ok {
				all[serial] = at
				added = append(added, serial)
			}
		}

		// No peer would accept a list that names its own signer, nor any later list.
		if err := a.checkOwnChain(func(serial string) bool { _, is := all[serial]; return is }); err != nil {
			return nil, err
		}
		slices.Sort(added)
		number := max(mine.Number(), stored.Number(), above)
		upToDate := number == stored.Number() && number == mine.Number() && above < number
		if len(added) == 0 && upToDate {
			return nil, nil
		}

		list, err := ca.SignRevocations(number+1, all, a.now())
		if err != nil {
			return nil, err
		}
		ok, err := a.store.Trust.PutRevocations(ctx, list.PEM(), version)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}

		if _, err := a.creds.SetRevocations(list.PEM()); err != nil {
			return nil, err
		}
		a.log.Info("certificates revoked", "serials", added, "list", list.Number())
		a.pusher.wake()
		return added, nil
	}
	return nil, errdefs.Errorf(errdefs.ErrBusy, "other controllers keep revoking certificates; try again")
}

// reissueCRL signs the list of revoked certificates again, so that it chains to the present
// roots.
func (a *Authority) reissueCRL(ctx context.Context) error {
	number := a.creds.Revocations().Number()
	if number == 0 {
		return nil // there is no list
	}
	_, err := a.updateCRL(ctx, nil, number)
	return err
}

// mergeCRL adopts another revocation list, unless it is older. If that list lacks one of our entries, mergeCRL
// signs the union: a controller that lost its store must not make a revoked certificate valid again.
func (a *Authority) mergeCRL(ctx context.Context, text []byte) error {
	mine := a.creds.Revocations()
	theirs, err := parseCRL(text)
	if err != nil {
		return err
	}

	same := theirs.Number() == mine.Number() && maps.EqualFunc(theirs.Serials(), mine.Serials(), time.Time.Equal)
	if same || theirs.Number() < mine.Number() {
		return nil
	}

	if err := a.creds.VerifyRevocations(theirs); err != nil {
		return err
	}
	for serial := range mine.Serials() {
		if !theirs.Has(serial) || theirs.Number() == mine.Number() {
			_, err := a.updateCRL(ctx, theirs.Serials(), theirs.Number())
			return err
		}
	}

	_, err = a.creds.SetRevocations(text)
	if err == nil {
		a.pusher.wake()
	}
	return err
}

func parseCRL(text []byte) (*pki.Revocations, error) {
	if len(text) == 0 {
		return nil, nil
	}
	return pki.ParseRevocations(text)
}
