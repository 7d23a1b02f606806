package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/hosts"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/outline"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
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

func imagesCommand(env *command.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "images", Short: "Show the images on the hosts; download or delete them", Args: cobra.NoArgs,
		Long: `images lists the image files on all reachable hosts, including incomplete files. One
host downloads an image from the internet, and the other hosts copy it.

  DONE      how much of the file is downloaded
  VERIFIED  spec  the file matches the SHA-256 or SHA-512 in the Spec
            list  the file matches the image's list of checksums
            no    there is no checksum, so the first download was trusted
  TEMPLATE  the VMID of the template on this host, from which guests are cloned

The first download pins an image name to one file, until you run hlctl images fetch NAME
--newest.

Exit code 0, whatever it shows.`,
		Example: `  hlctl images
  hlctl images -o json | jq -r '.[] | select(.verified == "no") | .name'
  hlctl images fetch noble -f homelab.yaml    # download it before it is needed
  hlctl images prune --dry-run                # what could be deleted`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := env.Status(cmd.Context(), rpc.ObserveHosts)
			if err != nil {
				return err
			}
			images := sortedImages(resp)
			return env.Print(imagesJSON(images), func() { showImageFiles(env, images, resp) })
		},
	}

	cmd.AddCommand(imagesFetchCommand(env), imagesPruneCommand(env))
	return cmd
}

func showImageFiles(env *command.Env, images []*controllerv1.ImageStatus, resp *controllerv1.StatusResponse) {
	switch {
	case len(images) > 0:
		showImageTable(env.Terminal, images)
	case resp.GetFleet() == "":
		env.Println("There are no images yet.  hlctl images fetch -f homelab.yaml")
	default:
		env.Println("No reachable host has an image.  " + env.CommandLine(remediation.FetchImages))
	}

	for _, h := range resp.GetHosts() {
		// An online host that lists no images has none. A degraded host may be unable to read its storages.
		has := slices.ContainsFunc(images, func(i *controllerv1.ImageStatus) bool { return i.GetHost() == h.GetName() })
		if state := hosts.State(h); state == "online" || state == "disabled" || (state == "degraded" && has) {
			continue
		}

		text := h.GetName() + " " + words.HostState(hosts.State(h))
		if t := hosts.UnhealthySince(h); !t.IsZero() {
			text += " since " + terminal.FormatPast(t, env.Now())
		}
		env.Printf("%s %s\n", env.Paint(terminal.Red, "!"), env.Wrap(text+"; its images are not shown", 2))
	}
}

var verifiedColours = map[string]string{"spec": terminal.Green, "list": terminal.Green, "no": terminal.Yellow}

func showImageTable(term *terminal.Terminal, images []*controllerv1.ImageStatus) {
	var rows [][]terminal.Cell
	for _, i := range images {
		size := "-"
		template := "-"
		how := verificationWord(i.GetVerification())
		if i.GetBytes() > 0 {
			size = human.Size(i.GetBytes())
		}
		if i.GetTemplate() != 0 {
			template = strconv.Itoa(int(i.GetTemplate()))
		}

		done, note := downloadedText(i)
		whose := terminal.Cell{Text: how, Colour: verifiedColours[how]}
		if !isComplete(i) {
			whose = terminal.Plain("-") // only a complete file is verified
		}

		rows = append(rows, []terminal.Cell{
			terminal.Plain(i.GetName()), terminal.Plain(i.GetHost()), terminal.Plain(i.GetStorage()), terminal.Plain(imageType(i.GetType())), terminal.Plain(formatText(i)), terminal.Plain(size),
			terminal.Plain(done), terminal.Plain(cmp.Or(outline.ShortDigest(i.GetSha256()), "-")), whose, terminal.Plain(template), terminal.Plain(note),
		})
	}

	term.PrintTable([]string{"NAME", "HOST", "STORAGE", "TYPE", "FORMAT", "SIZE", "DONE", "SHA256", "VERIFIED", "TEMPLATE", ""}, rows)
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

// downloadedText returns how much of a file is on the host, and a remark.
func downloadedText(i *controllerv1.ImageStatus) (done, note string) {
	switch {
	case isComplete(i) && !i.GetCurrent():
		return "100%", "older than the current " + i.GetName()
	case isComplete(i):
		return "100%", ""
	case i.GetActive():
		note = "being fetched"
	default:
		note = "incomplete; the next fetch resumes the download"
	}

	if i.GetBytes() == 0 {
		return human.Size(i.GetDoneBytes()), note
	}
	// Round down, so that only a complete file shows 100%.
	return fmt.Sprintf("%d%%", min(99, i.GetDoneBytes()*100/i.GetBytes())), note
}
