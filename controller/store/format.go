package store

import (
	"context"
	"strconv"

	"github.com/homeiac/homelab/internal/errdefs"
)

// Format is the format of the records that this program reads and writes. A store without a number has format 1.
//
// It rises only if the last release can no longer use the migrated store. hlctl hosts upgrade rolls a failed controller back
// automatically, so a migration that raises Format must first copy the store for that rollback. Raise backup.Version with it,
// so that hlctl recover refuses such a backup before it changes a host.
const Format = 1

const formatKey = "format"

// checkFormat returns ErrUnsupported if v has a higher number than Format. what names the store or the backup.
func checkFormat(what string, v value) error {
	if v.data == nil {
		return nil
	}

	format, err := parseInt(v)
	if err != nil {
		return err
	}
	if format > Format {
		return errdefs.Errorf(errdefs.ErrUnsupported, "%s has format %d, but this version of homelab reads only formats up to %d. "+
			"Nothing was changed. Install the newer version that wrote it", what, format, Format)
	}
	return nil
}

// claimFormat gives a store without a number the present one, and refuses a store with a higher one.
func (d *db) claimFormat(ctx context.Context) error {
	absent := value{key: formatKey}
	if _, err := d.commitIfUnchanged(ctx, "write "+formatKey, absent, d.put(formatKey, []byte(strconv.Itoa(Format)))); err != nil {
		return err
	}

	stored, err := d.get(ctx, formatKey)
	if err != nil {
		return err
	}
	return checkFormat("the store", stored)
}
