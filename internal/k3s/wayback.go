package k3s

import (
	"fmt"
	"strings"
)

// The way back from an update: a copy of each file that the update can change. Manifests are not among
// them. They do not keep k3s from starting, and going back to an earlier one would delete objects.

const (
	keptDir = "/var/lib/hl/k3s-before"
	// keptImages holds hard links, since archives of images are large.
	keptImages = ImagesDir + ".hl-before"
)

// Scripts about the kept files.
const (
	// IsKeptScript succeeds when there are some: an update was cut off.
	IsKeptScript = "test -d " + keptDir
	// KeptVersionScript prints the version of the kept binary; see ParseVersionOutput.
	KeptVersionScript = kubectl + "timeout -k 1 10 " + keptDir + "/k3s --version\n"
	// ForgetScript removes them. The folder loses its name first, so that no part of it is ever used.
	ForgetScript = "[ ! -d " + keptDir + " ] || mv -T " + keptDir + " " + keptDir + ".new || exit 1\nrm -rf " + keptDir + ".new " + keptImages + "\n"
)

// keptFile is a file, and the name of its copy. A file that did not exist has the mark NAME.absent.
type keptFile struct{ name, path string }

var keptBinary = keptFile{"k3s", BinaryPath}

func keptSettings(r Role) []keptFile {
	unit := "/etc/systemd/system/" + r.Unit() + ".service"
	return []keptFile{
		{"config.yaml", ConfigPath}, {"registries.yaml", RegistriesPath}, {"env", "/etc/default/" + r.Unit()}, {"sysctl.conf", kernelPath},
		{"service", unit}, {"service.env", unit + ".env"},
	}
}

// linkAll gives the files of one folder to another one.
func linkAll(from, to string) string {
	return fmt.Sprintf("for f in %s/*; do\n\t[ ! -f \"$f\" ] || ln \"$f\" %s/ 2>/dev/null || cp -p \"$f\" %[2]s/\ndone\n", from, to)
}

// KeepScript keeps what a member has. The folder gets its name last.
func KeepScript(r Role) string {
	var b strings.Builder
	fmt.Fprintf(&b, "export LC_ALL=C\nset -e\nnew=%s.new\nrm -rf $new %s\nmkdir -p $new %[2]s\n", keptDir, keptImages)
	for _, f := range append(keptSettings(r), keptBinary, keptFile{"files", filesList}) {
		fmt.Fprintf(&b, "if [ -e %s ]; then cp -p %[1]s $new/%s; else : >$new/%[2]s.absent; fi\n", f.path, f.name)
	}
	return b.String() + linkAll(ImagesDir, keptImages) + "mv -T $new " + keptDir + "\n"
}

// RevertScript gives a member back what KeepScript kept, forgets it, and starts k3s. The binary and the
// images come back only with release.
func RevertScript(r Role, release bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "export LC_ALL=C\nset -e\nold=%s\n", keptDir)
	files := keptSettings(r)
	if release {
		files = append(files, keptBinary)
		fmt.Fprintf(&b, "if [ -d %s ]; then\nmkdir -p %s\nfor f in %[2]s/*; do\n\t[ ! -f \"$f\" ] || rm \"$f\"\ndone\n%sfi\n", keptImages, ImagesDir, linkAll(keptImages, ImagesDir))
	}
	for _, f := range files {
		fmt.Fprintf(&b, "if [ -e $old/%s ]; then\n\tcp -p $old/%[1]s %s.hl-new\n\tmv -f %[2]s.hl-new %[2]s\nelif [ -e $old/%[1]s.absent ]; then\n\trm -f %[2]s\nfi\n", f.name, f.path)
	}
	// The files that came back are ours again.
	fmt.Fprintf(&b, "[ ! -e $old/files ] || grep -v '^%s' $old/files >>%s || :\n", ManifestsDir, filesList)
	fmt.Fprintf(&b, "%ssystemctl daemon-reload\nsystemctl enable %s\ntimeout -k 1 90 systemctl restart %[2]s\n", ForgetScript, r.Unit())
	return b.String()
}
