package system

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/lab/guest/shell"
)

const sqliteHeader = "SQLite format 3\x00"

// databaseReport is the output of the product's script that checks SQLite databases.
type databaseReport struct {
	Intact    int      `json:"intact_databases"`
	Damaged   []string `json:"damaged"`
	Databases []string `json:"databases"`
}

// python3 stands in for the product's scripts, and runs no other: python3 OPTIONS -c SCRIPT ARGUMENTS.
func (o *OS) python3(ctx context.Context, c *shell.Call) int {
	args := c.Argv[slices.Index(c.Argv, "-c")+1:]
	switch {
	case len(args) >= 2 && strings.Contains(args[0], "PRAGMA integrity_check"):
		return checkDatabases(c, args[2:])
	case len(args) >= 5 && strings.Contains(args[0], "/dev/fuse"):
		return o.showSavedDisk(ctx, c, args[1:])
	case len(args) >= 3 && strings.Contains(args[0], "RENAME_NOREPLACE"):
		return runAdditions(ctx, c, args[1], args[2:])
	case len(args) == 3 && strings.Contains(args[0], "FS_IOC_FIEMAP"): // the lab's cp has copied the contents too
		return 0
	}
	return c.Refuse("this script")
}

// checkDatabases takes the folders to leave out, and with a leading slash the files that were databases.
func checkDatabases(c *shell.Call, args []string) int {
	var report databaseReport
	if err := report.addFolder(c, ".", args); err != nil {
		return c.Fail("%v", err)
	}
	if err := json.NewEncoder(c.Stdout).Encode(report); err != nil {
		return c.Fail("%v", err)
	}
	return 0
}

func (r *databaseReport) addFolder(c *shell.Call, folder string, args []string) error {
	entries, err := c.FS().ReadDir(c.Abs(folder))
	if err != nil {
		return err
	}

	for _, entry := range entries {
		name := path.Join(folder, entry.Name())
		switch {
		case slices.Contains(args, name):
		case entry.IsDir():
			err = r.addFolder(c, name, args)
		case entry.Type().IsRegular():
			err = r.addFile(c, name, slices.Contains(args, "/"+name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addFile reads only the header of other files, which may be as large as their disk.
func (r *databaseReport) addFile(c *shell.Call, name string, wasDatabase bool) error {
	file, err := c.FS().OpenFile(c.Abs(name), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()

	header := make([]byte, len(sqliteHeader))
	if _, err := file.ReadAt(header, 0); err != nil || string(header) != sqliteHeader {
		if wasDatabase {
			r.Damaged = append(r.Damaged, name)
		}
		return nil // a short file is no database
	}
	data, err := io.ReadAll(file)
	if err != nil {
		return err
	}

	if isDamagedDatabase(data) {
		r.Damaged = append(r.Damaged, name)
	} else {
		r.Intact++
		r.Databases = append(r.Databases, name)
	}
	return nil
}

// isDamagedDatabase reports whether a page is all zeros or cut short. A header without a valid page size has pages of 4096 bytes, so that
// a shell can write a database.
func isDamagedDatabase(data []byte) bool {
	const minPageSize = 512
	if len(data) < minPageSize {
		return true
	}

	pageSize := 4096
	if size := int(binary.BigEndian.Uint16(data[16:])); size >= minPageSize && size&(size-1) == 0 {
		pageSize = size
		if pages := int(binary.BigEndian.Uint32(data[28:])); len(data) < pages*pageSize {
			return true
		}
	}

	zeros := make([]byte, pageSize)
	for page := range slices.Chunk(data, pageSize) {
		if len(page) < pageSize || bytes.Equal(page, zeros) {
			return true
		}
	}
	return false
}
