package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// imageDoc is one image file on one host in JSON; its fields are a contract.
type imageDoc struct {
	Name      string `json:"name"`
	Host      string `json:"host"`
	Storage   string `json:"storage"`
	Type      string `json:"type"`
	Format    string `json:"format"`
	Bytes     *int64 `json:"bytes"`
	DoneBytes int64  `json:"doneBytes"`
	SHA256    string `json:"sha256"`
	Verified  string `json:"verified"`
	Template  *int32 `json:"template"`
}

func imagesJSON(images []*controllerv1.ImageStatus) []imageDoc {
	docs := []imageDoc{}
	for _, i := range images {
		docs = append(docs, imageDoc{
			Name: i.GetName(), Host: i.GetHost(), Storage: i.GetStorage(), Type: imageType(i.GetType()), Format: i.GetFormat(),
			Bytes: numberOrNull(i.GetBytes()), DoneBytes: i.GetDoneBytes(), SHA256: i.GetSha256(), Verified: verificationWord(i.GetVerification()),
			Template: numberOrNull(i.GetTemplate()),
		})
	}
	return docs
}

func imageType(t homelabv1.ImageType) string {
	if t == homelabv1.ImageType_IMAGE_TYPE_ISO {
		return "iso"
	}
	return "disk"
}

// verificationWord names what a file's checksum was compared with. An unknown verification counts as none.
func verificationWord(v homelabv1.Verification) string {
	switch v {
	case homelabv1.Verification_VERIFICATION_SPEC:
		return "spec"
	case homelabv1.Verification_VERIFICATION_LIST:
		return "list"
	}
	return "no"
}

// sortedImages returns the images sorted by name, then by host.
func sortedImages(resp *controllerv1.StatusResponse) []*controllerv1.ImageStatus {
	return slices.SortedStableFunc(slices.Values(resp.GetImages()), func(a, b *controllerv1.ImageStatus) int {
		return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetHost(), b.GetHost()), cmp.Compare(a.GetSha256(), b.GetSha256()))
	})
}

func (a *app) imagesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "images", Short: "Show the images on the hosts; download or delete them", Args: cobra.NoArgs,
		Long: `images lists the image files on all hosts that answer, also incomplete ones. An image is
downloaded from the internet once. The other hosts copy it.

  DONE      how much of the file is there
  VERIFIED  spec  it has the SHA-256 or SHA-512 of the Spec
            list  it has the one in its list of checksums
            no    there is no checksum, so the first download was trusted
  TEMPLATE  the VMID of its template on this host, from which guests are cloned

The first download decides which file a name stands for, until you run hlctl images
fetch NAME --newest.

Exit code 0, whatever it shows.`,
		Example: `  hlctl images
  hlctl images -o json | jq -r '.[] | select(.verified == "no") | .name'
  hlctl images fetch noble -f homelab.yaml    # download it before it is needed
  hlctl images prune --dry-run                # what could be deleted`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := a.Status(cmd.Context(), true, false)
			if err != nil {
				return err
			}
			images := sortedImages(resp)
			return a.Print(imagesJSON(images), func() { a.showImageFiles(images, resp) })
		},
	}
	cmd.AddCommand(a.imagesFetchCommand(), a.imagesPruneCommand())
	return cmd
}

func (a *app) showImageFiles(images []*controllerv1.ImageStatus, resp *controllerv1.StatusResponse) {
	switch {
	case len(images) > 0:
		a.imageTable(images)
	case resp.GetFleet() == "":
		fmt.Fprintln(a.Out, "There are no images yet.  hlctl images fetch -f homelab.yaml")
	default:
		fmt.Fprintln(a.Out, "No host that answers has an image.  hlctl images fetch")
	}
	for _, h := range resp.GetHosts() {
		// An online host that lists no images has none. A degraded host may be unable to read its storages.
		has := slices.ContainsFunc(images, func(i *controllerv1.ImageStatus) bool { return i.GetHost() == h.GetName() })
		if state := hosts.State(h); state == "online" || state == "disabled" || state == "degraded" && has {
			continue
		}
		text := h.GetName() + " " + hosts.State(h)
		if t := hosts.TroubledSince(h); !t.IsZero() {
			text += " since " + terminal.Ago(t, a.Now())
		}
		a.trouble(text, "its images are not shown")
	}
}

var verifiedColours = map[string]string{"spec": terminal.Green, "list": terminal.Green, "no": terminal.Yellow}

func (a *app) imageTable(images []*controllerv1.ImageStatus) {
	var rows [][]terminal.Cell
	for _, i := range images {
		size, template, how := "-", "-", verificationWord(i.GetVerification())
		if i.GetBytes() > 0 {
			size = human.Size(i.GetBytes())
		}
		if i.GetTemplate() != 0 {
			template = strconv.Itoa(int(i.GetTemplate()))
		}
		done, note := doneText(i)
		whose := terminal.Cell{Text: how, Colour: verifiedColours[how]}
		if !isComplete(i) {
			whose = terminal.Plain("-") // only a complete file is verified
		}
		rows = append(rows, []terminal.Cell{
			terminal.Plain(i.GetName()), terminal.Plain(i.GetHost()), terminal.Plain(i.GetStorage()), terminal.Plain(imageType(i.GetType())), terminal.Plain(formatText(i)), terminal.Plain(size),
			terminal.Plain(done), terminal.Plain(cmp.Or(show.ShortDigest(i.GetSha256()), "-")), whose, terminal.Plain(template), terminal.Plain(note),
		})
	}
	a.Table([]string{"NAME", "HOST", "STORAGE", "TYPE", "FORMAT", "SIZE", "DONE", "SHA256", "VERIFIED", "TEMPLATE", ""}, rows)
}

// formatText returns the format with its compression, such as raw.xz.
func formatText(i *controllerv1.ImageStatus) string {
	switch {
	case i.GetFormat() == "":
		return cmp.Or(i.GetCompression(), "-")
	case i.GetCompression() != "":
		return i.GetFormat() + "." + i.GetCompression()
	}
	return i.GetFormat()
}

// isComplete reports whether the whole file is on the host.
func isComplete(i *controllerv1.ImageStatus) bool {
	return !i.GetActive() && i.GetBytes() > 0 && i.GetDoneBytes() >= i.GetBytes()
}

// doneText returns how much of a file is on the host, and a remark.
func doneText(i *controllerv1.ImageStatus) (done, note string) {
	switch {
	case isComplete(i) && !i.GetCurrent():
		return "100%", "older than the current " + i.GetName() + ""
	case isComplete(i):
		return "100%", ""
	case i.GetActive():
		note = "being fetched"
	default:
		note = "incomplete; the next fetch continues"
	}
	if i.GetBytes() == 0 {
		return human.Size(i.GetDoneBytes()), note
	}
	// Round down, so that only a complete file shows 100%.
	return fmt.Sprintf("%d%%", min(99, i.GetDoneBytes()*100/i.GetBytes())), note
}

func (a *app) imagesFetchCommand() *cobra.Command {
	var file string
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_FETCH_IMAGES}
	cmd := &cobra.Command{
		Use: "fetch [NAME...]", Short: "Download images to the hosts before they are needed",
		Long: `fetch downloads all images of the Spec, or those that you name, and verifies them. They
go to each host that needs them, or to the one of --host. One host downloads from the
source, and the others copy from each other. An interrupted download continues where it
stopped.

A name stands for the same file until you add --newest. That reads the source again and
shows the old and the new digest. Existing guests keep the older image until hlctl
guests recreate --outdated.

It shows the plan and asks first, as apply does; --yes does not ask. It uses the Spec
that was applied last, or that of -f.

Exit codes: 0 done or nothing to do, 1 failed or nothing was done, 3 partial.`,
		Example: `  hlctl images fetch -f homelab.yaml
  hlctl images fetch noble --host pve2 --yes
  hlctl images fetch noble --newest`,
		RunE: func(cmd *cobra.Command, names []string) error {
			op.Images = names
			q := operationRequest(op, o)
			if file != "" {
				f, err := specForController(file)
				if err != nil {
					return err
				}
				q.spec, q.specName = f.text, f.name
			}
			return a.execute(cmd.Context(), q, o)
		},
	}
	f := cmd.Flags()
	f.StringVarP(&file, "file", "f", "", "the Spec (default the one that was applied last)")
	_ = cmd.MarkFlagFilename("file", "yaml", "yml")
	f.StringVar(&op.Host, "host", "", "only this host, even if no guest there needs it")
	f.BoolVar(&op.Newest, "newest", false, "read the source again, and use the file that is there now")
	runFlags(cmd, &o)
	return cmd
}

func (a *app) imagesPruneCommand() *cobra.Command {
	var dry bool
	var o applyOptions
	op := &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_PRUNE_IMAGES}
	cmd := &cobra.Command{
		Use: "prune", Short: "Delete image files and templates that nothing needs", Args: cobra.NoArgs,
		Long: `prune deletes image files that no guest uses and that are no longer in the Spec,
incomplete downloads of them, and templates without clones. It lists them and asks
first; --yes does not ask. It keeps files that it cannot prove to be homelab's, those
that are being copied, and those on hosts that do not answer, and says so.

--dry-run only lists them, and exits with 0. It uses the Spec that was applied last, and
changes nothing else.

Exit codes: 0 done or nothing to do, 1 failed or nothing was done, 3 partial.`,
		Example: "  hlctl images prune --dry-run\n  hlctl images prune --yes\n  hlctl images prune --dry-run -o json | jq -r '.steps[].id'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			q := operationRequest(op, o)
			if dry {
				return a.wouldPrune(cmd.Context(), q)
			}
			return a.execute(cmd.Context(), q, o)
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "only show what would be deleted")
	runFlags(cmd, &o)
	return cmd
}

// wouldPrune prints what a prune would remove, and why it would keep the rest.
func (a *app) wouldPrune(ctx context.Context, q *request) error {
	c, resp, err := a.askPlan(ctx, q)
	if err != nil {
		return err
	}
	defer c.Close()
	p := resp.GetPlan()
	return a.Print(planJSON(p), func() {
		if n := show.CountNotes(p); len(p.GetSteps())+n.Skipped+n.Refused+n.Waiting > 0 {
			a.ShowPlan(p, "hlctl images prune")
			return
		}
		a.ShowUnchanged(show.NewStory(p))
		fmt.Fprintln(a.Out, "Nothing to remove.")
	})
}
