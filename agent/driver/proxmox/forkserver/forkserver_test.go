package forkserver

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/driver/proxmox/files"
)

// module prints the state that its command finds in its process, and then changes as much of that state as it can.
const module = `package PVE::CLI::%[1]s;
use strict; use warnings;
use Getopt::Long %[2]s;
use POSIX ();
use PVE::Storage;
my @seen = @ARGV;
our $count = 0;
srand 1;
sub run_cli_handler {
    die "as told\n" if ($ARGV[0] // '') eq 'die';
    exit $ARGV[1] if ($ARGV[0] // '') eq 'exit';
    kill 9, $$ if ($ARGV[0] // '') eq 'kill';
    if (($ARGV[0] // '') eq 'until') {
        select undef, undef, undef, 0.01 while !-e $ARGV[1];
        print "it was there\n";
        exit 3;
    }
    if (($ARGV[0] // '') eq 'end') {
        open our $file, '>', $ARGV[1] or die;
        print $file "buffered\n";
        our $object = bless {};
        eval 'sub DESTROY { print "destroyed\n" } END { print "ended\n"; $? = 4 } 1' or die;
        exit;
    }
    if (($ARGV[0] // '') eq 'draw') {
        print rand, "\n";
        exit;
    }
    local $| = 1;
    my $status = do { open my $f, '<', '/proc/self/status' or die; local $/; <$f> };
    print "count ", ++$count, "\n";
    print "program $0\n";
    print "arguments ", join('|', @ARGV), "\n";
    print "loaded with ", join('|', %[3]s), "\n";
    print "environment ", join('|', map { "$_=$ENV{$_}" } sort keys %%ENV), "\n";
    print "folder ", POSIX::getcwd(), "\n";
    printf "umask %%o\n", umask;
    print "signals $_\n" for $status =~ /^(Sig(?:Blk|Ign|Cgt):.*)$/mg;
    print "handlers ", join('|', map { "$_=" . $SIG{$_} =~ s/\(.*//r } grep { defined $SIG{$_} } sort keys %%SIG), "\n";
    print "files ", join(' ', grep { -e "/proc/self/fd/$_" } 0 .. 20), "\n";
    print "terminal ", (-t STDIN || -t STDOUT ? 1 : 0), "\n";
    print "session ", (getpgrp == $$ ? 1 : 0), "\n";
    print "errors [$@] [$?]\n";
    print "started ", (time - $^T < 5 ? 1 : 0), "\n";
    print "options ", join('|', map { $_ // '' } @{Getopt::Long::Configure()}), "\n";
    print "input ", join('', <STDIN>), "\n";
    print STDERR "on standard error\n";
    $ENV{LEFT} = 'behind'; chdir '/tmp'; umask 0; $SIG{TERM} = 'IGNORE'; $0 = 'other'; srand 1;
    Getopt::Long::Configure('bundling');
    exit 0;
}
1;
`

// fakeHost returns a root folder with Proxmox's real program wrappers, and fake modules.
func fakeHost(t *testing.T) string {
	t.Helper()
	if _, err := os.Stat("/usr/bin/perl"); err != nil {
		t.Skip("the fork server is not tested: this machine has no /usr/bin/perl")
	}
	root := t.TempDir()
	// Modules that qm and pvesh load, but not pvesm, ignore a signal (IO::Multiplex). One that qm
	// alone loads sets TERM (Term::ReadLine::Gnu).
	for program, m := range map[string][2]string{
		"usr/sbin/qm":    {"qw(:config no_getopt_compat); $SIG{PIPE} = 'IGNORE'; $ENV{TERM} ||= 'dumb'", "()"},
		"usr/sbin/pvesm": {"", "()"},
		"usr/bin/pvesh":  {"; $SIG{PIPE} = 'IGNORE'", "@seen"},
	} {
		name := filepath.Base(program)
		write(t, filepath.Join(root, program), fmt.Sprintf("#!/usr/bin/perl -I%s/usr/share/perl5\n\nuse strict;\nuse warnings;\n\nuse PVE::CLI::%s;\n\nPVE::CLI::%s->run_cli_handler();\n", root, name, name))
		write(t, filepath.Join(root, "usr/share/perl5/PVE/CLI", name+".pm"), fmt.Sprintf(module, name, m[0], m[1]))
	}
	// Proxmox's library in Rust writes to the journal by a socket that it opens when it is loaded.
	write(t, filepath.Join(root, "usr/share/perl5/PVE/Storage.pm"),
		"package PVE::Storage; use Socket; socket our $journal, AF_UNIX, SOCK_DGRAM, 0 or die; $SIG{PIPE} //= sub {}; warn qq{an old plugin\\n}; 1;\n")
	return root
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

var environment = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=/root", "TERM=dumb"}

func newTestServer(t *testing.T, root string, log *bytes.Buffer) *Server {
	s := New(files.New(root, "/proc"), filepath.Join(t.TempDir(), "forkserver"), environment, slog.New(slog.NewTextHandler(log, nil)))
	t.Cleanup(func() {
		s.Close()
		if t.Failed() {
			t.Log(log.String())
		}
	})
	return s
}

// result is how a program ended.
type result struct {
	status         syscall.WaitStatus
	stdout, stderr string
}

// stdFiles returns files for a program's standard input, output and error.
func stdFiles(t *testing.T, stdin string) [3]*os.File {
	t.Helper()
	dir := t.TempDir()
	write(t, filepath.Join(dir, "0"), stdin)
	var all [3]*os.File
	for i := range all {
		f, err := os.OpenFile(filepath.Join(dir, fmt.Sprint(i)), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		all[i] = f
	}
	return all
}

func read(t *testing.T, f *os.File) string {
	t.Helper()
	text, err := os.ReadFile(f.Name())
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// runForked runs a program by the fork server.
func runForked(t *testing.T, s *Server, program, stdin string, args ...string) result {
	t.Helper()
	files := stdFiles(t, stdin)
	c := s.Start(program, args, files)
	if c == nil {
		t.Fatalf("%s %v was not run", program, args)
	}
	status, err := c.Wait()
	if err != nil {
		t.Fatal(err)
	}
	return result{status, read(t, files[1]), read(t, files[2])}
}

// runDirectly runs a program as a shell does.
func runDirectly(t *testing.T, root, program, stdin string, args ...string) result {
	t.Helper()
	files := stdFiles(t, stdin)
	cmd := exec.Command(filepath.Join(root, program), args...)
	cmd.Env = environment
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = files[0], files[1], files[2]
	if err := cmd.Run(); err != nil && !errors.As(err, new(*exec.ExitError)) {
		t.Fatal(err)
	}
	return result{cmd.ProcessState.Sys().(syscall.WaitStatus), read(t, files[1]), read(t, files[2])}
}

func TestCommandSeesSameStateAsFreshProgram(t *testing.T) {
	root := fakeHost(t)
	var log bytes.Buffer
	s := newTestServer(t, root, &log)
	for _, c := range []struct {
		program, stdin string
		args           []string
	}{
		{"usr/sbin/qm", "", []string{"create", "201", "--name", "k3s-1", "--description", "two\nlines, ä and\x01", "", "--tags", ""}},
		{"usr/sbin/qm", "a secret\n", []string{"guest", "exec"}},
		{"usr/sbin/pvesm", "", []string{"status"}},
		{"usr/bin/pvesh", "", []string{"create", "/access/acl"}},
		{"usr/sbin/qm", "", nil},
		{"usr/sbin/qm", "", []string{"die"}},
		{"usr/sbin/pvesm", "", []string{"die"}},
		{"usr/sbin/qm", "", []string{"exit", "17"}},
		{"usr/sbin/qm", "", []string{"kill"}},
	} {
		for range 2 {
			want, got := runDirectly(t, root, c.program, c.stdin, c.args...), runForked(t, s, c.program, c.stdin, c.args...)
			if got != want {
				t.Errorf("%s %q:\n%+v\nalone:\n%+v", c.program, c.args, got, want)
			}
		}
	}

	if log.Len() > 0 {
		t.Errorf("log = %q, want none", log.String())
	}
}

func TestCommandExitsWithoutGlobalDestruction(t *testing.T) {
	root := fakeHost(t)
	file := filepath.Join(root, "file")
	got := runForked(t, newTestServer(t, root, &bytes.Buffer{}), "usr/sbin/qm", "", "end", file)
	if want := "ended\n"; got.stdout != want {
		t.Errorf("END blocks must run, and no DESTROY: stdout = %q, want %q", got.stdout, want)
	}
	if have := got.status.ExitStatus(); have != 4 {
		t.Errorf("END blocks must run, and no DESTROY: exit code = %v, want 4", have)
	}
	if text, err := os.ReadFile(file); string(text) != "buffered\n" {
		t.Errorf("an open file has %q: %v", text, err)
	}
}

func TestCommandsGetDistinctRandomNumbers(t *testing.T) {
	s := newTestServer(t, fakeHost(t), new(bytes.Buffer))
	a, b := runForked(t, s, "usr/sbin/qm", "", "draw"), runForked(t, s, "usr/sbin/qm", "", "draw")
	if a.stdout == "" {
		t.Error("stdout is missing")
	}
	if a.stdout == b.stdout {
		t.Errorf("stdout = %v, want other than %v", a.stdout, b.stdout)
	}
}

// eventually polls for what real processes do.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("it never came to be that %s", what)
		}
	}
}

func (p *perl) hasExited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

func TestPerlProcessExitsAndIsReplaced(t *testing.T) {
	for name, end := range map[string]func(root string){
		"a minute without work": func(string) {},
		"a change of packages":  func(root string) { write(t, filepath.Join(root, "var/lib/dpkg/status"), "Package: qemu-server\n") },
		"a patched module": func(root string) {
			path := filepath.Join(root, "usr/share/perl5/PVE/CLI/qm.pm")
			write(t, path, "package PVE::CLI::qm; use PVE::Storage; sub run_cli_handler { print qq{patched\\n}; exit } 1;\n")
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := fakeHost(t)
			var log bytes.Buffer
			s := newTestServer(t, root, &log)
			if name == "a minute without work" {
				s.idle = time.Second
			}

			runForked(t, s, "usr/sbin/qm", "")
			first := s.perl
			runForked(t, s, "usr/sbin/pvesm", "")
			if s.perl != first {
				t.Error("the second command has a Perl process of its own")
			}

			end(root)
			eventually(t, "the process ends", first.hasExited)
			got, want := runForked(t, s, "usr/sbin/qm", ""), runDirectly(t, root, "usr/sbin/qm", "")
			if got != want {
				t.Errorf("result = %v, want %v", got, want)
			}
			if s.perl == first {
				t.Error("the Perl process is the first one, want a new one")
			}
			if log.Len() > 0 {
				t.Errorf("log = %q, want none", log.String())
			}
		})
	}
}

func TestCommandOutlivesPerlProcess(t *testing.T) {
	root := fakeHost(t)
	s := newTestServer(t, root, new(bytes.Buffer))
	files := stdFiles(t, "")
	there := filepath.Join(root, "there")
	c := s.Start("usr/sbin/qm", []string{"until", there}, files)

	s.Close()
	eventually(t, "the Perl process has ended", s.perl.hasExited)
	if s.Start("usr/sbin/qm", nil, stdFiles(t, "")) != nil {
		t.Error("a command was started after the end")
	}
	write(t, there, "")
	status, err := c.Wait()
	if err != nil {
		t.Fatalf("Wait: %v", err)
	}
	if got := status.ExitStatus(); got != 3 {
		t.Errorf("exit code = %v, want 3", got)
	}
	if got, want := read(t, files[1]), "it was there\n"; got != want {
		t.Errorf("stdout = %q, want %q", got, want)
	}
}

func TestLostExitCodeIsReportedAfterCommandEnds(t *testing.T) {
	root := fakeHost(t)
	s := newTestServer(t, root, new(bytes.Buffer))
	there := filepath.Join(root, "there")
	c := s.Start("usr/sbin/qm", []string{"until", there}, stdFiles(t, ""))

	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.PID))
	if err != nil {
		t.Fatal(err)
	}
	_, after, _ := bytes.Cut(stat, []byte(") "))
	var state string
	var parent int
	_, err = fmt.Sscan(string(after), &state, &parent)
	if err != nil {
		t.Fatalf("Sscan: %v", err)
	}
	if parent <= 1 {
		t.Fatalf("parent = %v, want more than 1", parent)
	}
	if err := syscall.Kill(parent, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}

	ended := make(chan error, 1)
	go func() {
		_, err := c.Wait()
		ended <- err
	}()
	write(t, there, "")
	err = <-ended
	if err == nil {
		t.Error("Wait: got no error, want one")
	}
	if c.host.IsProcessAlive(c.PID, c.start) {
		t.Error("the command still runs, want Wait to return after its end")
	}
}

// Otherwise the driver would run the command a second time.
func TestCommandUnknownToDriverNeverStarts(t *testing.T) {
	root := fakeHost(t)
	s := newTestServer(t, root, new(bytes.Buffer))
	runForked(t, s, "usr/sbin/qm", "")
	files := stdFiles(t, "")
	var driver net.Conn
	if err := s.withSocketPath(func(name string) (err error) {
		driver, err = net.Dial("unix", name)
		return err
	}); err != nil {
		t.Fatal(err)
	}

	request := []string{"qm", "qm", procPath(files[0]), procPath(files[1]), procPath(files[2]), "create"}
	for i := range request {
		request[i] = hex.EncodeToString([]byte(request[i]))
	}
	var pid int64
	if _, err := fmt.Fprintln(driver, strings.Join(request, " ")); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fscanf(driver, "ready %d\n", &pid); err != nil {
		t.Fatal(err)
	}

	if err := driver.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "its process ends", func() bool { return syscall.Kill(int(pid), 0) != nil })
	if out := read(t, files[1]) + read(t, files[2]); out != "" {
		t.Errorf("it ran: %s", out)
	}
}

func TestStartLeavesUnexpectedProgramsToTheCaller(t *testing.T) {
	for name, c := range map[string]struct{ file, text, says string }{
		"a wrapper":           {"usr/sbin/qm", "#!/bin/sh\nexec /usr/sbin/qm.real \"$@\"\n", "does not just call PVE::CLI::qm"},
		"a program":           {"usr/sbin/qm", "\x7fELF\x02\x01", "does not just call PVE::CLI::qm"},
		"a broken module":     {"usr/share/perl5/PVE/CLI/qm.pm", "package PVE::CLI::qm; die qq{half an upgrade\\n};\n", "half an upgrade"},
		"an open socket":      {"usr/share/perl5/PVE/CLI/qm.pm", "package PVE::CLI::qm; use Socket; socketpair our $a, our $b, AF_UNIX, SOCK_DGRAM, 0; 1;\n", "opened a socket"},
		"no such interpreter": {"usr/sbin/qm", "#!/usr/bin/perl6\nuse PVE::CLI::qm;\nPVE::CLI::qm->run_cli_handler();\n", "/usr/bin/perl6"},
	} {
		t.Run(name, func(t *testing.T) {
			root := fakeHost(t)
			write(t, filepath.Join(root, c.file), c.text)
			var log bytes.Buffer
			s := newTestServer(t, root, &log)
			for range 3 {
				files := stdFiles(t, "")
				if got := s.Start("usr/sbin/qm", []string{"create"}, files); got != nil {
					t.Errorf("started command = %v, want none", got)
				}
				if got := read(t, files[1]); got != "" {
					t.Errorf("stdout = %q, want none", got)
				}
			}
			if strings.Count(log.String(), "\n") != 1 {
				t.Errorf("log = %q, want one line", log.String())
			}
			if got := log.String(); !strings.Contains(got, c.says) {
				t.Errorf("log = %q, want it to contain %q", got, c.says)
			}
		})
	}
}
