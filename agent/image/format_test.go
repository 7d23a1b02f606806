package image_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/homeiac/homelab/agent/image"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/wan"
	"github.com/homeiac/homelab/test/expect"
)

func vmdk(description string) []byte {
	b := make([]byte, 64<<10)
	copy(b, "KDMV")
	binary.LittleEndian.PutUint32(b[4:], 1)
	binary.LittleEndian.PutUint64(b[12:], 2048)
	binary.LittleEndian.PutUint64(b[28:], 1)
	binary.LittleEndian.PutUint64(b[36:], 20)
	copy(b[512:], description)
	return b
}

// vmdkWithoutSize returns a VMDK whose header has no size. QEMU then opens the files that the descriptor names, with the
// first type in the descriptor.
func vmdkWithoutSize() []byte {
	b := vmdk("# createType=\"monolithicFlat\"\n" + strings.Replace(fmt.Sprintf(goodVMDK, "monolithicSparse"), "SPARSE \"noble.vmdk\"", "FLAT \"/etc/shadow\" 0", 1))
	binary.LittleEndian.PutUint64(b[12:], 0)
	return b
}

// vmdkWithParentText returns a VMDK with a valid descriptor, and with text where QEMU looks for the name of a parent.
func vmdkWithParentText(text string) []byte {
	b := vmdk(text)
	binary.LittleEndian.PutUint64(b[28:], 40)
	copy(b[40*512:], fmt.Sprintf(goodVMDK, "monolithicSparse"))
	return b
}

const goodVMDK = "# Disk DescriptorFile\nversion=1\nCID=fffffffe\nparentCID=ffffffff\ncreateType=\"%s\"\n\n# Extent description\nRW 2048 SPARSE \"noble.vmdk\"\n"

func gpt(at int) []byte {
	b := make([]byte, 8192)
	copy(b[at:], "EFI PART")
	binary.LittleEndian.PutUint64(b[at+32:], 99)
	return b
}

func encryptedQcow2() []byte {
	b := qcow2(0, 0)
	b[35] = 2
	return b
}

func qcow2WithExtension(kind uint32) []byte {
	b := qcow2(0, 0)
	binary.BigEndian.PutUint32(b[100:], 104)
	binary.BigEndian.PutUint32(b[104:], 0xe2792aca)
	binary.BigEndian.PutUint32(b[108:], 5)
	binary.BigEndian.PutUint32(b[120:], kind)
	binary.BigEndian.PutUint32(b[124:], 8)
	return b
}

func TestFormatIsDetectedFromContent(t *testing.T) {
	sized := qcow2(0, 0)
	binary.BigEndian.PutUint64(sized[24:], 10<<30)
	iso := make([]byte, 64<<10)
	copy(iso[32769:], "CD001")

	for name, tc := range map[string]struct {
		content []byte
		iso     bool
		format  string // or "" and
		why     string
		virtual int64
	}{
		"qcow2":                       {content: sized, format: "qcow2", virtual: 10 << 30},
		"MBR":                         {content: raw(1 << 20), format: "raw", virtual: 1 << 20},
		"GPT":                         {content: gpt(512), format: "raw", virtual: 100 * 512},
		"GPT with large sectors":      {content: gpt(4096), format: "raw", virtual: 100 * 4096},
		"sparse VMDK":                 {content: vmdk(fmt.Sprintf(goodVMDK, "monolithicSparse")), format: "vmdk", virtual: 1 << 20},
		"streamed VMDK":               {content: vmdk(fmt.Sprintf(goodVMDK, "streamOptimized")), format: "vmdk", virtual: 1 << 20},
		"ISO":                         {content: iso, iso: true, format: "iso", virtual: 64 << 10},
		"empty":                       {why: "empty"},
		"disk as ISO":                 {content: raw(1 << 20), iso: true, why: "not an ISO file"},
		"packed ISO":                  {content: compressGzip(iso), iso: true, why: "unpack the file first"},
		"backing file":                {content: qcow2(512, 0), why: "backing file"},
		"external data":               {content: qcow2(0, 4), why: "an external data file"},
		"external data by its name":   {content: qcow2WithExtension(0x44415441), why: "an external data file"},
		"encryption":                  {content: encryptedQcow2(), why: "encrypted"},
		"LUKS":                        {content: qcow2WithExtension(0x0537be77), why: "encrypted"},
		"flat VMDK":                   {content: vmdk(fmt.Sprintf(goodVMDK, "monolithicFlat")), why: "other files"},
		"split VMDK":                  {content: vmdk(fmt.Sprintf(goodVMDK, "twoGbMaxExtentSparse")), why: "other files"},
		"two extents":                 {content: vmdk(fmt.Sprintf(goodVMDK, "monolithicSparse") + "RW 1 SPARSE \"/etc/shadow\"\n"), why: "names 2 files"},
		"a parent":                    {content: vmdk(strings.Replace(fmt.Sprintf(goodVMDK, "monolithicSparse"), "ffffffff", "12345678", 1)), why: "needs another one (its parent)"},
		"a parent's name":             {content: vmdk(fmt.Sprintf(goodVMDK, "monolithicSparse") + "parentFileNameHint=\"/x\"\n"), why: "needs another one (its parent)"},
		"a parent in a comment":       {content: vmdk(fmt.Sprintf(goodVMDK, "monolithicSparse") + "#parentFileNameHint=\"/x\"\n"), why: "needs another one (its parent)"},
		"a parent elsewhere":          {content: vmdkWithParentText("parentFileNameHint=\"/x\"\n"), why: "needs another one (its parent)"},
		"a list of files":             {content: vmdkWithoutSize(), why: "other files"},
		"an extent without its words": {content: append(vmdk("")[:28], make([]byte, 4096)...), why: "one of several"},
		"descriptor":                  {content: []byte("# Disk DescriptorFile\nversion=1\n"), why: "other files"},
		"zip":                         {content: []byte("PK\x03\x04...."), why: "unpack it first"},
		"random":                      {content: bytes.Repeat([]byte("x7"), 4096), why: "neither"},
		"HTML":                        {content: []byte("\xef\xbb\xbf\n<HTML lang=en>"), why: "an HTML page, not an image"},
	} {
		h, err := image.ReadHead(tc.content, int64(len(tc.content)), tc.iso)
		switch {
		case tc.format == "" && (!errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), tc.why)):
			t.Errorf("%s: got %+v %v, want %q", name, h, err, tc.why)
		case tc.format != "" && (err != nil || h.Format != tc.format || h.VirtualBytes != tc.virtual):
			t.Errorf("%s: got %+v, %v, want %s with %d bytes", name, h, err, tc.format, tc.virtual)
		}
	}
}

func compressGzip(content []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(content)
	_ = w.Close()
	return b.Bytes()
}

func compressZstd(content []byte) []byte {
	var b bytes.Buffer
	w, _ := zstd.NewWriter(&b)
	_, _ = w.Write(content)
	_ = w.Close()
	return b.Bytes()
}

// zstdWithWindow asks for a window of that size, without needing it.
func zstdWithWindow(size int) []byte {
	var b bytes.Buffer
	w, _ := zstd.NewWriter(&b, zstd.WithWindowSize(size), zstd.WithEncoderConcurrency(1))
	_, _ = w.Write(randomImage(2<<20, 1))
	_ = w.Flush() // now the header cannot state that the content is small
	_, _ = w.Write(randomImage(2<<20, 2))
	_ = w.Close()
	return b.Bytes()
}

// compressWith compresses with a program of this machine, and skips the test if that is missing.
func compressWith(t *testing.T, program string, content []byte) []byte {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skip(program + " is not here")
	}
	cmd := exec.Command(path, "-c")
	cmd.Stdin = bytes.NewReader(content)
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestCompressedImageIsStoredAsIsAndUnpackedDuringUse(t *testing.T) {
	content := append(randomImage(1<<20, 1), make([]byte, 1<<20)...)
	for kind, pack := range map[string]func(*testing.T) []byte{
		"gz": func(*testing.T) []byte { return compressGzip(content) }, "zst": func(*testing.T) []byte { return compressZstd(content) },
		"xz": func(t *testing.T) []byte { return compressWith(t, "xz", content) }, "bz2": func(t *testing.T) []byte { return compressWith(t, "bzip2", content) },
	} {
		t.Run(kind, func(t *testing.T) {
			g := newFixture(t)
			packed := pack(t)
			src := sourceFrom(serve(t, wan.New(packed)))
			img, err := g.fetch(src)
			if err != nil {
				t.Fatal(err)
			}
			g.wantStored(src, packed)
			expect.Equal(t, "compression", img.Record.Compression, kind)
			expect.Equal(t, "format", img.Record.Format, "raw")
			if want := ".raw." + kind; !strings.HasSuffix(img.Path, want) {
				t.Errorf("path = %s, want the suffix %s", img.Path, want)
			}

			// An unpacked copy that a killed agent left is removed.
			stale := filepath.Join(g.to.Local, "old-0123456789ab.unpacked.raw")
			if err := os.WriteFile(stale, nil, 0o644); err != nil {
				t.Fatal(err)
			}
			path, release, err := g.s.PrepareImport(t.Context(), img, -1)
			if err != nil {
				t.Fatal(err)
			}
			again, releaseAgain, err := g.s.PrepareImport(t.Context(), img, -1)
			expect.NoError(t, "the second Importable", err)
			expect.Equal(t, "the second path", again, path)
			expect.Equal(t, "extension", filepath.Ext(path), ".raw")

			local := filepath.Join(g.to.Local, filepath.Base(path))
			release()
			wantFile(t, local, content)
			releaseAgain()
			for _, file := range []string{local, stale} {
				if _, err := os.Stat(file); !os.IsNotExist(err) {
					t.Errorf("%s is left: %v", file, err)
				}
			}

			listed := onlyImage(t, g.to)
			expect.Equal(t, "unpacked bytes", listed.GetUnpackedBytes(), 2<<20)
			expect.Equal(t, "virtual bytes", listed.GetVirtualBytes(), 2<<20)

			_, _, err = g.s.PrepareImport(t.Context(), img, 1<<20)
			expect.Error(t, err, errdefs.ErrRefused, "1048576 bytes are available")
			if _, err := os.Stat(local); !os.IsNotExist(err) {
				t.Errorf("%s is left: %v", local, err)
			}
		})
	}
}

func TestFetchChecksTheContentOfACompressedFile(t *testing.T) {
	for name, tc := range map[string]struct {
		content []byte
		why     string
	}{
		"a backing file":  {compressGzip(append(qcow2(512, 0), randomImage(1<<20, 1)...)), "backing file"},
		"no disk":         {compressGzip(bytes.Repeat([]byte("x7"), 1<<20)), "neither"},
		"compressed more": {compressGzip(compressGzip(randomImage(1<<20, 1))), "twice"},
		"nothing":         {compressGzip(nil), "empty"},
		"a large window":  {zstdWithWindow(128 << 20), "window larger than the limit of 64 MiB"},
	} {
		g := newFixture(t)
		_, err := g.fetch(sourceFrom(serve(t, wan.New(tc.content))))
		if !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), tc.why) {
			t.Errorf("%s: error = %v, want a refusal with %q", name, err, tc.why)
		}
		g.wantNoPartialFiles()
	}
}

func TestVerifyUnpackRecordsTheSizeAndLeavesNoCopy(t *testing.T) {
	content := append(randomImage(1<<20, 1), make([]byte, 1<<20)...)
	g := newFixture(t)
	img, err := g.fetch(sourceFrom(serve(t, wan.New(compressWith(t, "xz", content)))))
	if err != nil {
		t.Fatal(err)
	}

	_, err = g.s.VerifyUnpack(t.Context(), img, 1<<20)
	expect.Error(t, err, errdefs.ErrRefused, "exceeds 1 MiB")

	for range 2 { // also when the image was already verified
		img, err = g.s.VerifyUnpack(t.Context(), img, 4<<20)
		expect.NoError(t, "VerifyUnpack", err)
		expect.Equal(t, "virtual bytes", img.Record.Virtual, 2<<20)
		expect.Equal(t, "proved", img.Record.Proved, true)
	}
	expect.Equal(t, "listed virtual bytes", onlyImage(t, g.to).GetVirtualBytes(), 2<<20)
	if left, _ := filepath.Glob(filepath.Join(g.to.Local, "*.unpacked.*")); len(left) > 0 {
		t.Errorf("left over: %v", left)
	}

	packed := compressWith(t, "xz", content)
	cut, err := newFixture(t).fetch(sourceFrom(serve(t, wan.New(packed[:len(packed)/2]))))
	if err != nil {
		t.Fatal(err)
	}
	_, err = g.s.VerifyUnpack(t.Context(), cut, 4<<20)
	expect.Error(t, err, errdefs.ErrRefused, "cannot be unpacked")
}

func TestISOIsStoredWhereProxmoxExpectsIt(t *testing.T) {
	content := randomImage(imageBytes, 1)
	copy(content[32769:], "CD001")
	g := newFixture(t)
	src := sourceFrom(serve(t, wan.New(content)))
	src.Type = homelabv1.ImageType_IMAGE_TYPE_ISO
	img, err := g.fetch(src)
	if err != nil {
		t.Fatal(err)
	}

	file := "noble-" + sha256Hex(content)[:12] + ".iso"
	expect.Equal(t, "path", img.Path, "/var/lib/vz/template/iso/"+file)
	expect.Equal(t, "volume", img.Volume, "local:iso/"+file)
	listed := onlyImage(t, g.to)
	expect.Equal(t, "type", listed.GetType(), homelabv1.ImageType_IMAGE_TYPE_ISO)
	expect.Equal(t, "format", listed.GetFormat(), "iso")

	g.wantNoPartialFiles()
	if err := g.s.Remove(sha256Hex(content), g.to); err != nil {
		t.Fatal(err)
	}
	if _, ok := image.Find(src, g.to); ok {
		t.Error("it is still there")
	}

	// storage.cfg may say content-dirs iso=isos.
	g.to = image.FolderOf(t.TempDir(), "local", "/var/lib/vz", "/var/lib/vz/isos")
	img, err = g.fetch(src)
	expect.NoError(t, "Fetch", err)
	expect.Equal(t, "path", img.Path, "/var/lib/vz/isos/"+file)
	expect.Equal(t, "volume", img.Volume, "local:iso/"+file)
}

func TestRecordOfOlderAgentIsRead(t *testing.T) {
	content := raw(4096)
	g := newFixture(t)
	if err := os.MkdirAll(g.to.Local, 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(g.to.Local, "noble-"+sha256Hex(content)[:12]+".raw")
	if err := os.WriteFile(file, content, 0o644); err != nil {
		t.Fatal(err)
	}
	old := fmt.Sprintf(`{"name": "noble", "url": "http://x/noble.img", "sha256": %q, "sha512": "", "verified": true, "format": "raw", "bytes": 4096, "file": %q, "changed": "2026-01-02T03:04:05Z"}`, sha256Hex(content), filepath.Base(file))
	if err := os.WriteFile(file+".json", []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}

	img, ok := image.Find(&homelabv1.ImageSource{Name: "noble", Sha256: sha256Hex(content)}, g.to)
	expect.Equal(t, "found", ok, true)
	expect.Equal(t, "proof", img.Record.Proof(), homelabv1.Verification_VERIFICATION_SPEC)
}
