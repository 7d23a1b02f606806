package resolve

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/guestos/catalogue"
	"github.com/homeiac/homelab/internal/spec"
)

// chooseSettings fills in the keys of guests that do not depend on their hosts. A new guest gets the image and the SSH keys
// that were assigned to the others.
func (r *resolver) chooseSettings() {
	var image string
	var keys []string
	for _, g := range r.guests {
		if g.earlier.ended {
			continue
		}
		if g.Image == "" {
			image = cmp.Or(image, r.earlierImage(g))
		}
		if len(g.SSHKeys) == 0 && len(keys) == 0 {
			keys = g.earlierSSHKeys()
		}
	}
	if len(keys) == 0 {
		keys = r.SSHKeys
	}

	for _, g := range r.guests {
		r.chooseImage(g, image)
		chooseSizes(g)
		r.chooseInterfaces(g)
		r.chooseSlots(g)
		if len(g.SSHKeys) > 0 {
			continue
		}

		g.choice.SSHKeys = g.earlierSSHKeys()
		open := len(g.choice.SSHKeys) == 0 || g.earlier.ended
		if open && len(keys) > 0 && !slices.Equal(keys, g.choice.SSHKeys) {
			g.choice.SSHKeys = keys
			g.recordChoice("sshKeys", keyNames(keys), "")
		} else if len(g.choice.SSHKeys) == 0 && g.earlier.host == "" {
			g.recordChoice("sshKeys", "none", "no SSH key was found in ~/.ssh or an SSH agent; hlctl exec works without a key")
		}
	}
}

func (g *guest) earlierSSHKeys() []string {
	if last := g.earlier.guest; last != nil {
		return last.SSHKeys
	}
	return strings.FieldsFunc(strings.ReplaceAll("\n"+g.earlier.record.SSHKeys, "\n?", "\n"), func(r rune) bool { return r == '\n' })
}

// keyNames names public keys by their comments, or else by their types.
func keyNames(keys []string) string {
	names := make([]string, len(keys))
	for i, key := range keys {
		fields := strings.Fields(key)
		names[i] = fields[0]
		if len(fields) > 2 {
			names[i] = strings.Join(fields[2:], " ")
		}
	}
	return strings.Join(names, " and ")
}

// image returns an image of the Spec. One that the Spec does not define comes from the last Spec, or else by its name.
func (r *resolver) image(name string) *spec.Image {
	if explicit := r.Spec.Images[name]; explicit != nil && !r.open.Images[name] {
		return explicit
	}
	if last := r.Last.Images[name]; last != nil {
		return last
	}
	if named, ok := catalogue.Find(name); ok {
		return spec.ImageFor(named)
	}
	return nil
}

func (r *resolver) earlierImage(g *guest) string {
	name := g.earlier.record.Image
	if last := g.earlier.guest; last != nil {
		name = last.Image
	}
	if name == "" && g.earlier.vm != nil {
		name = r.imageOnHost(g)
	}
	if r.image(name) == nil {
		return ""
	}
	return name
}

// imageOnHost returns the only disk image on a VM's host that may have been assigned to it, or "". The VM itself does not
// name its image.
func (r *resolver) imageOnHost(g *guest) (name string) {
	for _, file := range r.hostsByName[g.earlier.vmHost].Obs.GetImages() {
		named, byName := catalogue.Find(file.GetName())
		hasOtherUser := byName && g.open.User && cmp.Or(g.earlier.vm.GetUser(), named.User) != named.User
		switch image := r.image(file.GetName()); {
		case image == nil || image.Type != spec.ImageDisk || hasOtherUser:
		case name != "" && name != image.Name:
			return ""
		default:
			name = image.Name
		}
	}
	return name
}

// chooseImage gives a guest its image and its user. usual is the image that was assigned to other guests, or "".
func (r *resolver) chooseImage(g *guest, usual string) {
	had := r.earlierImage(g)
	if g.Image == "" {
		switch {
		case had != "" && !g.earlier.ended:
			g.Image = had
		case usual != "":
			g.Image = usual
		default:
			g.Image = r.onlyImage()
		}
		g.choice.Image = g.Image
		if had != g.Image {
			g.recordChoice("image", g.Image, "")
		}
	}

	if !g.open.User {
		return
	}
	user := cmp.Or(g.earlier.record.User, g.earlier.vm.GetUser())
	if last := g.earlier.guest; last != nil {
		user = last.User
	}
	if named, ok := catalogue.Find(g.Image); ok && (r.Spec.Images[g.Image] == nil || r.open.Images[g.Image]) {
		g.User = named.User
	}

	g.choice.User = g.User
	if user != "" && (had == g.Image || had == "") {
		g.choice.User = user
	} else if last := r.Last.Guests[g.earlier.name]; had != g.Image && (last == nil || last.User != g.User) {
		g.recordChoice("user", g.User, "")
	}
}

// onlyImage returns the only disk image that the Spec defines, or the default if it defines none.
func (r *resolver) onlyImage() string {
	names := slices.DeleteFunc(r.Spec.ImageNames(), func(name string) bool { return r.Spec.Images[name].Type != spec.ImageDisk || r.open.Images[name] })
	if len(names) == 0 {
		return spec.DefaultImage
	}
	if len(names) > 1 {
		r.addQuestion(fmt.Sprintf("a guest names no image, and the Spec has %d: %s", len(names), strings.Join(names, ", ")), names[0], "defaults", "image")
	}
	return names[0]
}

// addImage adds a guest's image to the choices, unless the Spec defines it.
func (r *resolver) addImage(g *guest) {
	_, done := r.result.Choices.Images[g.Image]
	if defined := r.Spec.Images[g.Image] != nil && !r.open.Images[g.Image]; done || defined {
		return
	}
	i := r.image(g.Image)
	r.result.Choices.Images[g.Image] = spec.ImageChoice{URL: i.URL, Checksums: i.Checksums, SHA256: i.SHA256, SHA512: i.SHA512, Template: i.Template, Host: i.Host}
	if r.Last.Images[g.Image] == nil {
		r.result.New = append(r.result.New, newChoice("images", g.Image, "url", i.URL, ""))
	}
}

func chooseSizes(g *guest) {
	had := g.earlier.guest
	if had == nil {
		hw := g.earlier.hardware
		had = &spec.Guest{CPUs: int(hw.GetCpus()), Memory: spec.Memory{Bytes: hw.GetMemoryBytes()}, Disk: hw.GetSystemDisk().GetSizeBytes() / spec.MiB * spec.MiB}
	}
	kept := had
	if g.earlier.ended {
		kept = &spec.Guest{}
	}

	if g.CPUs == 0 {
		g.CPUs = cmp.Or(kept.CPUs, spec.DefaultCPUs)
		g.choice.CPUs = g.CPUs
		if had.CPUs != g.CPUs {
			g.recordChoice("cpus", strconv.Itoa(g.CPUs), "")
		}
	}
	if g.Memory == (spec.Memory{}) {
		g.Memory = cmp.Or(kept.Memory, spec.Memory{Bytes: spec.DefaultMemory})
		g.choice.Memory = g.Memory.String()
		if had.Memory != g.Memory {
			g.recordChoice("memory", g.choice.Memory, "")
		}
	}
	if g.Disk == 0 {
		g.Disk = cmp.Or(kept.Disk, spec.DefaultDisk)
		g.choice.Disk = spec.FormatSize(g.Disk)
		if had.Disk != g.Disk {
			g.recordChoice("disk", g.choice.Disk, "")
		}
	}
}

// chooseInterfaces gives a guest that names no networks those that it had, or else the only one.
func (r *resolver) chooseInterfaces(g *guest) {
	if len(g.NICs) > 0 {
		return
	}

	if last := g.earlier.guest; last != nil {
		for _, nic := range last.NICs {
			if r.networks[nic.Network] != nil {
				g.choice.Networks = append(g.choice.Networks, nic.Network)
			}
		}
	}

	if len(g.choice.Networks) == 0 {
		names := r.networkNames
		g.choice.Networks = names[:1:1]
		if len(names) > 1 {
			r.addQuestion(fmt.Sprintf("%s names no network, and the Spec has %d: %s", g.Name, len(names), strings.Join(names, ", ")), "["+names[0]+"]", "defaults", "networks")
		}
	}
	for _, name := range g.choice.Networks {
		g.NICs = append(g.NICs, spec.NIC{Network: name})
	}
}
