package args_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// hostileTexts would inject a property, an argument, a file or a line if they were put between commas, after an option or
// into a path.
var hostileTexts = []string{
	"x,import-from=/etc/shadow", "x,romfile=../../../etc/shadow", "x,file=/dev/sda", "--delete", "-x", "a b", "a\nb", "a\x00b", "$(id)", "a;rm -rf /", "../../x", "/x", "..",
	"local:snippets/../../x", "local:snippets/a/b", "local:100/vm-100-disk-0.raw", "a\x1b[2J",
}

func TestHostileTextNeverBecomesArgument(t *testing.T) {
	for name, put := range map[string]func(*driverv1.CreateRequest, string){
		"name":         func(r *driverv1.CreateRequest, s string) { r.Hardware.Name = s },
		"machine":      func(r *driverv1.CreateRequest, s string) { r.Hardware.Machine = s },
		"user":         func(r *driverv1.CreateRequest, s string) { r.User = s },
		"meta-data":    func(r *driverv1.CreateRequest, s string) { r.MetaData = s },
		"network data": func(r *driverv1.CreateRequest, s string) { r.NetworkData = s },
		"user-data":    func(r *driverv1.CreateRequest, s string) { r.UserData = s },
		"hook script":  func(r *driverv1.CreateRequest, s string) { r.Hardware.Hookscript = s },
		"ISO file":     func(r *driverv1.CreateRequest, s string) { r.Cdrom = s },
		"PCI device":   func(r *driverv1.CreateRequest, s string) { r.Hardware.Pci = []string{s} },
		"USB device":   func(r *driverv1.CreateRequest, s string) { r.Hardware.Usb = []string{s} },
		"tag":          func(r *driverv1.CreateRequest, s string) { r.Hardware.Tags = []string{s} },
		"DNS server":   func(r *driverv1.CreateRequest, s string) { r.Hardware.Dns = []string{s} },
		"address":      func(r *driverv1.CreateRequest, s string) { r.Hardware.Nics[0].Address = s },
		"gateway":      func(r *driverv1.CreateRequest, s string) { r.Hardware.Nics[0].Gateway = s },
		"bridge":       func(r *driverv1.CreateRequest, s string) { r.Hardware.Nics[0].Bridge = s },
		"mac":          func(r *driverv1.CreateRequest, s string) { r.Hardware.Nics[0].Mac = s },
		"slot":         func(r *driverv1.CreateRequest, s string) { r.Hardware.SystemDisk.Slot = s },
		"storage":      func(r *driverv1.CreateRequest, s string) { r.Hardware.SystemDisk.Storage = s },
		"data storage": func(r *driverv1.CreateRequest, s string) { r.Hardware.DataDisks[0].Storage = s },
		"uuid":         func(r *driverv1.CreateRequest, s string) { r.Identity.Uuid = s },
		"mark":         func(r *driverv1.CreateRequest, s string) { r.Identity.Mark = s },
	} {
		for _, text := range hostileTexts {
			r := fullRequest()
			put(r, text)
			call, err := args.Create(r)
			if !errors.Is(err, errdefs.ErrInvalid) {
				t.Errorf("create with %s %q: got %v and %v, want ErrInvalid", name, text, call.Args, err)
			}

			clone := cloneRequest(true)
			put(clone, text)
			if _, err := args.Clone(clone, ""); !errors.Is(err, errdefs.ErrInvalid) {
				t.Errorf("clone with %s %q: %v", name, text, err)
			}
		}
	}

	for _, path := range []string{"x,y", "/a,b", "/a\nb", "/a\x00b", "/a/../../etc/shadow", "x.img", "--x"} {
		r := fullRequest()
		r.ImagePath = path
		if _, err := args.Create(r); !errors.Is(err, errdefs.ErrInvalid) {
			t.Errorf("image path %q: %v", path, err)
		}
	}
}

// FuzzCreate checks that any request results in exactly the expected options, each with one value, and that no text injects a property.
func FuzzCreate(f *testing.F) {
	for _, text := range hostileTexts {
		f.Add(text, "0000:b3:00.0,pcie=1", "k3s")
	}
	f.Add("k3s-1", "mapping=gpu", "local:snippets/hook.sh")

	f.Fuzz(func(t *testing.T, one, two, three string) {
		r := proto.Clone(fullRequest()).(*driverv1.CreateRequest)
		r.Hardware.Pci = []string{two}
		r.Hardware.Usb = []string{one}
		r.Hardware.Hookscript = three
		r.Hardware.Machine = one
		r.Hardware.Tags = []string{one, three}
		r.Hardware.Nics = []*homelabv1.Nic{{Bridge: one, Mac: "BC:24:11:00:00:01", Address: two}}
		r.User = three

		call, err := args.Create(r)
		if err != nil {
			if !errors.Is(err, errdefs.ErrInvalid) {
				t.Fatal(err)
			}
			return
		}

		for i := 2; i < len(call.Args); i += 2 {
			option, value := call.Args[i], call.Args[i+1]
			if !strings.HasPrefix(option, "--") {
				t.Fatalf("got %q, want an option", option)
			}
			if strings.HasPrefix(value, "-") {
				t.Fatalf("%v = %q, want no leading dash", option, value)
			}
			if strings.ContainsAny(value, "\n\x00 $`;|&<>'\"\\") &&
				!slices.Contains([]string{"--tags", "--nameserver", "--hostpci0", "--usb0"}, option) {
				t.Fatalf("%v = %q, want no special character", option, value)
			}
			if strings.Contains(value, "..") && strings.Contains(value, "/..") {
				t.Fatalf("%v = %q, want no parent folder", option, value)
			}
		}
		if net := call.Args[slices.Index(call.Args, "--net0")+1]; strings.Count(net, ",") != 1 {
			t.Fatalf("net0 = %q, want two properties", net)
		}
	})
}
