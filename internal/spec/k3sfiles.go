package spec

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/k3s"
)

// FilesOf are the files of a member that k3s reads, beside its config.yaml.
func (k *K3s) FilesOf(m *Member) []k3s.File {
	x := k.Extras
	x.Config = k.ConfigOf(m)
	return x.Files(m.Role)
}

var envPattern = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// k3sFiles reads the settings of k3s that have files of their own.
func (p *parser) k3sFiles(m *mapping, c *K3s) {
	if n := m.value("registries"); n != nil {
		p.registries(n, m.at("registries"), c)
	}
	if n := m.value("env"); n != nil {
		env := p.mapping(n, m.at("env"))
		c.Env = map[string]string{}
		for _, key := range env.order {
			at := env.by[key]
			value, ok := p.scalar(at.value, env.at(key))
			switch u, err := url.Parse(value); {
			case !ok:
			case !envPattern.MatchString(key):
				p.fault(at.key, env.at(key), "is not a valid variable name")
			case strings.HasPrefix(key, "K3S_"):
				p.fault(at.key, env.at(key), "is a setting of k3s: k3s.config has those")
			case err == nil && u.User != nil:
				p.fault(at.value, env.at(key), "contains a password, which others could read in the stored Spec")
			case strings.ContainsAny(value, "\n\r"):
				p.fault(at.value, env.at(key), "has several lines")
			}
			c.Env[key] = value
		}
	}
	if n := m.value("manifests"); n != nil {
		p.manifests(n, m.at("manifests"), c)
	}
}

// k3sImages reads where archives of images are: k3s's own first.
func (p *parser) k3sImages(n *yaml.Node, at string, c *K3s) {
	list := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		list = n.Content
	}
	for i, item := range list {
		switch from := p.source(item, at); {
		case i == 0:
			c.Source.Images = from
		case from != "" && !imagePattern.MatchString(path.Base(from)):
			p.fault(item, index(at, i), "%s is not a valid name for an archive of images (e.g. kube-vip.tar.zst)", show(path.Base(from)))
		default:
			c.Images = append(c.Images, from)
		}
	}
}

var imagePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]*\.tar(\.(gz|zst|bz2|lz4))?$`)

// endpoint reads the address of the API: one that somebody provides, or one that the servers share.
func (p *parser) endpoint(n *yaml.Node, at string, c *K3s) {
	if n.Kind == yaml.MappingNode {
		m := p.mapping(n, at)
		if s, ok := m.text("vip"); ok {
			vip, err := netip.ParseAddr(s)
			if err != nil || vip.Zone() != "" || !vip.IsGlobalUnicast() && !vip.IsLoopback() {
				p.fault(m.by["vip"].value, m.at("vip"), "%s is not an IP address", show(s))
			}
			c.VIP, c.Endpoint = vip, s
			p.nodes[m.at("vip")] = m.by["vip"].value
		} else if !m.has("vip") {
			m.missing(n, "vip", ", a free address in the network of the servers")
		}
		if s, ok := m.text("interface"); ok {
			c.Interface = s
			if !interfacePattern.MatchString(s) {
				p.fault(m.by["interface"].value, m.at("interface"), "%s is not a valid interface name", show(s))
			}
		}
		m.end()
		return
	}
	if s, ok := p.scalar(n, at); ok {
		if _, err := netip.ParseAddr(s); err != nil && (!hostPattern.MatchString(s) || len(s) > 253) {
			p.fault(n, at, "%s is neither an IP address nor a host name", show(s))
		}
		c.Endpoint = s
	}
}

var interfacePattern = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,15}$`)

// checkVIP refuses a virtual address that something else has.
func (p *parser) checkVIP() {
	vip, n := p.spec.K3s.VIP, p.nodes["k3s.endpoint.vip"]
	if !vip.IsValid() {
		return
	}
	if k := p.spec.K3s; k.Source.Images != "" && len(k.Images) == 0 { // servers without internet, and only k3s's own archive
		p.warn(n, "k3s.endpoint.vip", "servers without internet need the image "+k3s.VIPImage+": add an archive with it to k3s.source.images")
	}
	for _, name := range p.spec.GuestNames() {
		for _, nic := range p.spec.Guests[name].NICs {
			if nic.Address.Addr() == vip {
				p.fault(n, "k3s.endpoint.vip", "%s is the address of guest %s: it must be free", vip, name)
			}
		}
	}
	outside := len(p.spec.Networks) > 0
	for _, name := range p.spec.NetworkNames() {
		network := p.spec.Networks[name]
		if network.Gateway == vip {
			p.fault(n, "k3s.endpoint.vip", "%s is the gateway of network %s: it must be free", vip, name)
		}
		outside = outside && network.Subnet.Addr().BitLen() == vip.BitLen() && !network.Subnet.Contains(vip)
	}
	if outside {
		p.warn(n, "k3s.endpoint.vip", "%s is in no subnet of the Spec: choose a free address in the network of the servers", vip)
	}
}

// registries reads what becomes registries.yaml.
func (p *parser) registries(n *yaml.Node, at string, c *K3s) {
	if n.Kind == yaml.ScalarNode {
		if s, ok := p.text(n, at); ok {
			if c.RegistriesFile = s; !strings.HasPrefix(s, "/") {
				p.fault(n, at, "%s is neither a mapping (mirrors, configs) nor an absolute path on the hosts", show(s))
			}
		}
		return
	}
	m := p.mapping(n, at)
	m.value("mirrors")
	if configs := m.value("configs"); configs != nil {
		p.noSecrets(configs, m.at("configs"))
	}
	m.end()
	text, err := yaml.Marshal(n)
	if err != nil {
		p.fault(n, at, "cannot be written as YAML")
	}
	c.Registries = string(text)
}

// noSecrets refuses passwords for registries.
func (p *parser) noSecrets(n *yaml.Node, at string) {
	if n.Kind != yaml.MappingNode {
		return
	}
	for _, e := range entries(n) {
		switch e.key.Value {
		case "password", "token", "identity_token", "auth_token":
			p.fault(e.key, join(at, e.key.Value), "is a secret, and a Spec is stored and shown: write the registries into a file on each host, and its path here")
		default:
			p.noSecrets(e.value, join(at, e.key.Value))
		}
	}
}

var manifestPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,100}[a-z0-9])?$`)

// manifests reads what k3s deploys by itself. An entry is a file or folder that hlctl has still to read,
// or texts by name.
func (p *parser) manifests(n *yaml.Node, at string, c *K3s) {
	c.Manifests = map[string]string{}
	for i, item := range p.list(n, at) {
		here := index(at, i)
		if item.Kind != yaml.MappingNode {
			if name, ok := p.text(item, here); ok {
				c.ManifestFiles = append(c.ManifestFiles, name)
			}
			continue
		}
		m := p.mapping(item, here)
		for _, name := range m.order {
			text, ok := p.scalar(m.by[name].value, m.at(name))
			_, twice := c.Manifests[name]
			switch err := checkManifest(text); {
			case !ok:
			case twice:
				p.fault(m.by[name].key, m.at(name), "there are two manifests of that name")
			case !manifestPattern.MatchString(name) || name == "kube-vip":
				p.fault(m.by[name].key, m.at(name), "is not a valid name for a manifest (e.g. cert-manager)")
			case err != nil:
				p.fault(m.by[name].value, m.at(name), "%s", err)
			}
			c.Manifests[name] = text
		}
	}
}

// maxManifest bounds a manifest, in bytes.
const maxManifest = 1 << 20

// checkManifest says what is wrong with a manifest, as far as it can be known without the cluster.
func checkManifest(text string) error {
	if len(text) > maxManifest {
		return fmt.Errorf("%d bytes are too much for a manifest (at most %d)", len(text), maxManifest)
	}
	objects := 0
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("is not YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
		}
		if len(doc.Content) == 0 || doc.Content[0].Tag == "!!null" {
			continue
		}
		for _, key := range []string{"apiVersion", "kind"} {
			if _, v := child(doc.Content[0], key); v == nil || v.Value == "" {
				return fmt.Errorf("line %d: the object has no %s", doc.Content[0].Line, key)
			}
		}
		objects++
	}
	if objects == 0 {
		return errors.New("holds no object")
	}
	return nil
}

// manifests puts the content of the files that k3s.manifests names in the place of their names.
func (in *inliner) manifests(root *yaml.Node) {
	_, k := child(root, "k3s")
	if k == nil {
		return
	}
	_, list := child(k, "manifests")
	if list == nil || list.Kind != yaml.SequenceNode {
		return
	}
	for i, item := range list.Content {
		if item.Kind != yaml.ScalarNode || item.Tag != "!!str" || in.done[item] {
			continue
		}
		in.done[item] = true
		f := Fault{File: in.name, Line: item.Line, Column: item.Column, Path: index("k3s.manifests", i)}
		texts, err := in.manifest(item.Value)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			f.Message = item.Value + " does not exist"
			in.missing = append(in.missing, f)
		case err != nil:
			f.Message = err.Error()
			in.faults = append(in.faults, f)
		default:
			var b strings.Builder
			for _, name := range slices.Sorted(maps.Keys(texts)) {
				fmt.Fprintf(&b, ", %s: %s", name, strconv.QuoteToGraphic(texts[name]))
			}
			in.edits = append(in.edits, edit{node: item, path: f.Path, text: "{" + strings.TrimPrefix(b.String(), ", ") + "}"})
		}
	}
}

// manifest reads a file, or the files of a folder, by name.
func (in *inliner) manifest(file string) (map[string]string, error) {
	names, err := in.list(file)
	if err != nil {
		names = []string{file}
	} else {
		names = slices.DeleteFunc(names, func(name string) bool { return !slices.Contains([]string{".yaml", ".yml", ".json"}, path.Ext(name)) })
		if len(names) == 0 {
			return nil, fmt.Errorf("%s holds no .yaml file", file)
		}
	}
	texts := map[string]string{}
	for _, name := range names {
		data, err := in.read(name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		base, _, _ := strings.Cut(path.Base(name), ".")
		if !manifestPattern.MatchString(base) {
			return nil, fmt.Errorf("%s: its name must be as cert-manager.yaml: lower-case letters, digits and -", name)
		}
		if err := checkManifest(string(data)); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		texts[base] = string(data)
	}
	return texts, nil
}
