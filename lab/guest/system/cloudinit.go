package system

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/lab/guest/cloudinit"
	"github.com/homeiac/homelab/lab/guest/shell"
)

// ciStage is what status.json says of one stage.
type ciStage struct {
	Errors      []string            `json:"errors"`
	Recoverable map[string][]string `json:"recoverable_errors"`
	Start       *float64            `json:"start"`
	Finished    *float64            `json:"finished"`
}

// ciStatus is cloud-init's own view of its work.
type ciStatus struct {
	Datasource  string
	Stage       string // "" between stages and at the end
	Stages      map[string]*ciStage
	Recoverable []string
	Ended       time.Time // zero until the last stage is over
}

var ciStages = []string{"init-local", "init", "modules-config", "modules-final"}

const (
	instanceLink = "/var/lib/cloud/instance"
	ciLog        = "/var/log/cloud-init.log"
	ciOutput     = "/var/log/cloud-init-output.log"
	ciFinished   = instanceLink + "/boot-finished"
)

// ciRun is one boot's cloud-init.
type ciRun struct {
	o            *OS
	cfg          cloudinit.Config
	nets         []cloudinit.Interface
	newInstance  bool // a new instance-id: per-instance modules run
	dir          string
	noDataSource bool // no data source
}

func now() *float64 {
	t := float64(time.Now().UnixNano()) / 1e9
	return &t
}

// cloudInit reads the drive and decides what this boot has to do.
func (o *OS) cloudInit() *ciRun {
	r := &ciRun{o: o}
	o.mu.Lock()
	o.ci = ciStatus{Stages: map[string]*ciStage{}, Stage: "init-local"}
	for _, s := range ciStages {
		o.ci.Stages[s] = &ciStage{Errors: []string{}, Recoverable: map[string][]string{}}
	}
	o.ci.Stages["init-local"].Start = now()
	o.mu.Unlock()

	// The first stage removes the boot-finished file of an earlier boot.
	if err := o.FS().RemoveAll(ciFinished); err != nil {
		r.fail("init-local", err)
	}

	doc := o.readSeed()
	if doc == nil {
		r.noDataSource = true
		r.failOnError("init-local", o.FS().Put("/run/cloud-init/disabled", nil, 0o644)) // by its generator
		// What an earlier boot wrote for the network stays in force.
		if text, err := o.FS().ReadFile(networkFile); err == nil {
			r.nets, err = cloudinit.ParseNetwork(string(text))
			r.failOnError("init-local", err)
		}
		return r
	}

	o.mu.Lock()
	o.ci.Datasource = "DataSourceNoCloud [seed=/dev/sr0]"
	o.mu.Unlock()
	var err error
	if r.cfg, err = cloudinit.Parse(doc.UserData); err != nil {
		if errors.Is(err, cloudinit.ErrNotCloudConfig) {
			r.warn(err.Error())
		} else {
			r.fail("init", err)
		}
	}
	if r.nets, err = cloudinit.ParseNetwork(doc.NetworkConfig); err != nil {
		r.fail("init-local", err)
	}

	id := cmp.Or(doc.InstanceID, "iid-hl-lab")
	r.dir = "/var/lib/cloud/instances/" + path.Base(id)
	old, err := o.FS().Readlink(instanceLink)
	r.newInstance = err != nil || old != r.dir
	if r.newInstance {
		r.writeLog("new instance " + id)
		r.failOnError("init-local", o.FS().MkdirAll(r.dir+"/sem", 0o755))
		r.failOnError("init-local", o.FS().RemoveAll(instanceLink))
		r.failOnError("init-local", o.FS().Symlink(r.dir, instanceLink))
		r.failOnError("init-local", o.FS().Put("/var/lib/cloud/data/instance-id", []byte(id+"\n"), 0o644))
		r.failOnError("init-local", o.FS().Put(r.dir+"/user-data.txt", []byte(doc.UserData), 0o600))
	}

	r.failOnError("init-local", r.storeNetworkConfig(doc.NetworkConfig))
	return r
}

// networkFile is what this cloud-init made of the network configuration. On a real system that is a file of
// netplan's.
const networkFile = "/etc/network/cloud-init.yaml"

// storeNetworkConfig stores the network configuration at an instance's first boot. At later boots it does so only with
// updates: {network: {when: [boot]}}.
func (r *ciRun) storeNetworkConfig(now string) error {
	kept, err := r.o.FS().ReadFile(networkFile)
	if err != nil || r.newInstance || r.updatesNetwork() {
		return r.o.FS().Put(networkFile, []byte(now), 0o600)
	}
	r.nets, err = cloudinit.ParseNetwork(string(kept))
	return err
}

func (r *ciRun) updatesNetwork() bool {
	return slices.ContainsFunc(r.o.readCloudConfigs(), cloudinit.UpdatesNetwork)
}

func (r *ciRun) network() []cloudinit.Interface { return r.nets }

func (r *ciRun) writeLog(text string) {
	r.appendToFile(ciLog, time.Now().UTC().Format("2006-01-02 15:04:05,000")+" - "+text+"\n")
}

func (r *ciRun) appendToFile(file, text string) {
	f, err := r.o.FS().OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o640)
	if err != nil {
		r.o.Console("cloud-init: " + err.Error())
		return
	}
	defer f.Close()
	if _, err := io.WriteString(f, text); err != nil {
		r.o.Console("cloud-init: " + err.Error())
	}
}

// fail notes an error of a stage: the whole run ends in status error.
func (r *ciRun) fail(stage string, err error) {
	for line := range strings.Lines(err.Error()) {
		text := strings.TrimSpace(line)
		r.writeLog("util.py[WARNING]: " + text)
		r.appendToFile(ciOutput, text+"\n")
		r.o.mu.Lock()
		s := r.o.ci.Stages[stage]
		s.Errors = append(s.Errors, text)
		r.o.mu.Unlock()
	}
}

func (r *ciRun) failOnError(stage string, err error) {
	if err != nil {
		r.fail(stage, err)
	}
}

func (r *ciRun) warn(text string) {
	r.writeLog("util.py[WARNING]: " + text)
	r.o.mu.Lock()
	r.o.ci.Recoverable = append(r.o.ci.Recoverable, text)
	init := r.o.ci.Stages["init"]
	init.Recoverable["WARNING"] = append(init.Recoverable["WARNING"], text)
	r.o.mu.Unlock()
}

// beginStage ends the present stage, if there is one, and begins the next, if one is named.
func (r *ciRun) beginStage(next string) {
	r.o.mu.Lock()
	if s := r.o.ci.Stages[r.o.ci.Stage]; s != nil {
		s.Finished = now()
	}
	r.o.ci.Stage = next
	if s := r.o.ci.Stages[next]; s != nil {
		s.Start = now()
	}
	if s := r.o.ci.Stages["modules-final"]; s.Finished != nil {
		r.o.ci.Ended = time.Now()
	}
	r.o.mu.Unlock()
	r.writeStatus()
}

// writeStatus writes /run/cloud-init/status.json, and result.json at the end.
func (r *ciRun) writeStatus() {
	r.o.mu.Lock()
	v1 := map[string]any{"datasource": nil, "stage": nil}
	if r.o.ci.Datasource != "" {
		v1["datasource"] = r.o.ci.Datasource
	}
	if r.o.ci.Stage != "" {
		v1["stage"] = r.o.ci.Stage
	}

	errs := []string{}
	for _, s := range ciStages {
		v1[s] = *r.o.ci.Stages[s]
		errs = append(errs, r.o.ci.Stages[s].Errors...)
	}
	done := !r.o.ci.Ended.IsZero()
	ds := r.o.ci.Datasource
	status, err := json.MarshalIndent(map[string]any{"v1": v1}, "", " ")
	r.o.mu.Unlock()

	if err == nil {
		err = r.o.FS().Put("/run/cloud-init/status.json", status, 0o644)
	}
	if err == nil && done {
		result := map[string]any{"datasource": ds, "errors": errs}
		b, _ := json.MarshalIndent(map[string]any{"v1": result}, "", " ")
		err = r.o.FS().Put("/run/cloud-init/result.json", append(b, '\n'), 0o644)
	}
	if err != nil {
		r.o.Console("cloud-init: " + err.Error())
	}
}

// runOncePerInstance runs a per-instance module unless it ran for this instance before.
func (r *ciRun) runOncePerInstance(stage, name string, fn func() error) {
	sem := r.dir + "/sem/config_" + name
	if _, err := r.o.FS().Stat(sem); err == nil {
		return
	}
	if err := fn(); err != nil {
		r.fail(stage, fmt.Errorf("('%s', %w)", name, err))
	}
	r.failOnError(stage, r.o.FS().Put(sem, nil, 0o644))
}

// runInitStage runs the stage before sshd starts: files, hostname, users, host keys.
func (r *ciRun) runInitStage(ctx context.Context) {
	if r.noDataSource {
		r.beginStage("init")
		r.failOnError("init", r.o.writeHostKeys(nil, false))
		return
	}

	r.beginStage("init")
	if len(r.cfg.BootCmd) > 0 { // at every boot
		if code := r.runScript(ctx, "#!/bin/sh\n"+strings.Join(r.cfg.BootCmd, "\n")+"\n"); code != 0 {
			r.fail("init", fmt.Errorf("('bootcmd', ProcessExecutionError(\"Exit code: %d\"))", code))
		}
	}

	r.runOncePerInstance("init", "write_files", r.writeFiles)
	r.runOncePerInstance("init", "disk_setup", r.createFileSystems)
	r.runOncePerInstance("init", "mounts", r.applyMounts)
	r.setHostname()
	r.runOncePerInstance("init", "users_groups", r.createUsers)
	r.runOncePerInstance("init", "ssh", func() error { return r.o.writeHostKeys(r.cfg.HostKeys, r.cfg.DeleteHostKeys && r.newInstance) })
}

// runFinalStage runs the last stage: packages, then the commands. On Debian and Ubuntu the last stage
// begins after multi-user.target, so when each service of the boot is up or has failed.
func (r *ciRun) runFinalStage(ctx context.Context, multiUser func()) {
	r.beginStage("modules-config")
	r.beginStage("")
	multiUser()
	r.beginStage("modules-final")
	r.o.simulateDelay(ctx, "cloud-init", ms(r.o.m.Settings.CloudInitMs), time.Now())
	if ctx.Err() != nil {
		return
	}

	if !r.noDataSource {
		r.runOncePerInstance("modules-final", "package_update_upgrade_install", func() error {
			var errs []error
			for _, p := range r.cfg.Packages {
				if err := r.o.installPackage(p); err != nil {
					r.appendToFile(ciOutput, "E: "+err.Error()+"\n")
					errs = append(errs, fmt.Errorf("ProcessExecutionError(\"Stderr: E: %w\")", err))
				}
			}
			return errors.Join(errs...)
		})

		r.runOncePerInstance("modules-final", "scripts_user", func() error {
			if len(r.cfg.RunCmd) == 0 {
				return nil
			}
			text := "#!/bin/sh\n" + strings.Join(r.cfg.RunCmd, "\n") + "\n"
			if err := r.o.FS().Put(r.dir+"/scripts/runcmd", []byte(text), 0o700); err != nil {
				return err
			}
			if code := r.runScript(ctx, text); code != 0 {
				r.appendToFile(ciOutput, fmt.Sprintf("Failed to run %s/scripts/runcmd: exit code %d\n", r.dir, code))
				return errors.New("RuntimeError('Runparts: 1 failures (runcmd) in 1 attempted commands')")
			}
			return nil
		})
		r.runOncePerInstance("modules-final", "ssh_authkey_fingerprints", func() error { return nil })
	}

	if ctx.Err() != nil {
		return
	}
	r.appendToFile(ciOutput, fmt.Sprintf("Cloud-init v. 24.4 finished at %s. Up %.2f seconds\n",
		time.Now().UTC().Format(time.RFC1123), r.o.Uptime().Seconds()))
	r.failOnError("modules-final", r.o.FS().Put(ciFinished, []byte(time.Now().UTC().Format(time.RFC3339)+"\n"), 0o644))
	r.beginStage("")
}

func (r *ciRun) runScript(ctx context.Context, text string) int {
	var out bytes.Buffer
	p := shell.Login(shell.Root)
	p.Dir, p.Stdout, p.Stderr = "/", &out, &out
	p.Args = []string{"runcmd"}
	code := r.o.Shell.Run(ctx, p, text)
	r.appendToFile(ciOutput, out.String())
	return code
}

func (r *ciRun) writeFiles() error {
	var errs []error
	for _, f := range r.cfg.WriteFiles {
		b := f.Content
		if f.Append {
			if old, err := r.o.FS().ReadFile(f.Path); err == nil {
				b = append(old, b...)
			}
		}
		if err := r.o.FS().Put(f.Path, b, modeOf(f.Mode)); err != nil {
			errs = append(errs, err)
			continue
		}

		if f.Owner == "" || f.Owner == "root" || f.Owner == "root:root" {
			continue
		}
		name, _, _ := strings.Cut(f.Owner, ":")
		u, ok := shell.LookupUser(r.o.tree, name)
		if !ok {
			// As on a real system: files are written before the users are made.
			errs = append(errs, fmt.Errorf("OSError('Unknown user or group: \"getpwnam(): name not found: '%s'\"')", name))
			continue
		}
		errs = append(errs, r.o.FS().Chown(f.Path, u.UID, u.GID))
	}
	return errors.Join(errs...)
}

// setHostname follows cc_set_hostname: fqdn and hostname from the user-data, once
// per instance unless preserve_hostname says otherwise.
func (r *ciRun) setHostname() {
	if r.cfg.PreserveHostname {
		return
	}
	name := r.cfg.Hostname
	if name == "" {
		name, _, _ = strings.Cut(r.cfg.FQDN, ".")
	}
	if name == "" {
		return
	}
	name, _, _ = strings.Cut(name, ".")

	r.runOncePerInstance("init", "set_hostname", func() error {
		hosts := "127.0.0.1 localhost\n127.0.1.1 " + strings.TrimSpace(r.cfg.FQDN+" "+name) + "\n"
		return errors.Join(r.o.SetHostname(name, true), r.o.FS().Put("/etc/hosts", []byte(hosts), 0o644))
	})
}

func (r *ciRun) createUsers() error {
	var errs []error
	var rules strings.Builder
	for _, u := range r.cfg.Users {
		who, err := r.o.addUser(u)
		if err != nil {
			errs = append(errs, err)
			continue
		}

		keys := u.AuthorizedKeys
		if u.Default {
			keys = append(keys, r.cfg.AuthorizedKeys...)
		}
		if len(keys) > 0 {
			errs = append(errs, r.o.addAuthorizedKeys(who, keys))
		}
		for _, s := range u.Sudo {
			fmt.Fprintf(&rules, "%s %s\n", u.Name, s)
		}
	}

	errs = append(errs, r.o.FS().Put("/etc/sudoers.d/90-cloud-init-users", []byte(rules.String()), 0o440))
	return errors.Join(errs...)
}

// writeHostKeys makes the SSH host keys: the given ones, or fresh ones when there
// are none. It generates no RSA keys, because they take seconds of CPU.
func (o *OS) writeHostKeys(given map[string]string, delete bool) error {
	v := o.FS()
	if delete || len(given) > 0 {
		es, err := v.ReadDir("/etc/ssh")
		if err != nil {
			return err
		}
		for _, e := range es {
			if delete && strings.HasPrefix(e.Name(), "ssh_host_") {
				if err := v.Remove("/etc/ssh/" + e.Name()); err != nil {
					return err
				}
			}
		}
	}

	if len(given) > 0 {
		for name, text := range given {
			kind, part, _ := strings.Cut(name, "_")
			file := "/etc/ssh/ssh_host_" + kind + "_key"
			mode := 0o600
			switch part {
			case "public":
				file += ".pub"
				mode = 0o644
			case "certificate":
				file += "-cert.pub"
				mode = 0o644
			}
			if err := v.Put(file, []byte(text), modeOf(uint32(mode))); err != nil { // cloud-init adds no newline
				return err
			}
		}
		return nil
	}

	for _, kind := range []string{"ed25519", "ecdsa"} {
		file := "/etc/ssh/ssh_host_" + kind + "_key"
		if _, err := v.Stat(file); err == nil {
			continue
		}

		var key any
		var err error
		if kind == "ed25519" {
			_, key, err = ed25519.GenerateKey(rand.Reader)
		} else {
			key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		}
		if err != nil {
			return err
		}

		block, err := ssh.MarshalPrivateKey(key, "root@"+o.Hostname())
		if err != nil {
			return err
		}
		signer, err := ssh.NewSignerFromKey(key)
		if err != nil {
			return err
		}
		if err := v.Put(file, pem.EncodeToMemory(block), 0o600); err != nil {
			return err
		}
		if err := v.Put(file+".pub", ssh.MarshalAuthorizedKey(signer.PublicKey()), 0o644); err != nil {
			return err
		}
	}
	return nil
}
