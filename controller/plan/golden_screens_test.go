package plan_test

import (
	"context"
	"html"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/web"
	"github.com/homeiac/homelab/test/expect"
)

// onePlanController answers each request with the same plan.
type onePlanController struct {
	controllerv1.ControllerServiceClient
	plan *homelabv1.Plan
}

func (*onePlanController) Status(context.Context, *controllerv1.StatusRequest, ...grpc.CallOption) (*controllerv1.StatusResponse, error) {
	return &controllerv1.StatusResponse{}, nil
}

func (*onePlanController) ListRuns(context.Context, *controllerv1.ListRunsRequest, ...grpc.CallOption) (*controllerv1.ListRunsResponse, error) {
	return &controllerv1.ListRunsResponse{}, nil
}

func (c *onePlanController) Plan(context.Context, *controllerv1.PlanRequest, ...grpc.CallOption) (*controllerv1.PlanResponse, error) {
	return &controllerv1.PlanResponse{Plan: c.plan}, nil
}

var (
	htmlTag = regexp.MustCompile(`<[^>]*>`)
	anyWord = regexp.MustCompile(`[\pL\d]+`)
)

// The page has each word of the terminal's plan, in the same order. What --verbose adds may be folded.
func TestGoldenPlansSayTheSameOnThePageAndInTheTerminal(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	expect.NoError(t, "Glob", err)
	if len(files) == 0 {
		t.Fatal("testdata has no golden plans")
	}

	for _, file := range files {
		archive, err := txtar.ParseFile(file)
		expect.NoError(t, file, err)
		story := parseStory(t, archive)
		now := func() time.Time { return story.now }

		plans := story.plans()
		p := plans[0]
		if len(plans) > 1 {
			p.Next = &homelabv1.NextPart{Parts: plans[1:]}
		}

		page := httptest.NewRecorder()
		request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/plan?do=apply", nil)
		web.New(t.Context(), web.Options{Client: &onePlanController{plan: p}, Now: now}).ServeHTTP(page, request)
		_, content, _ := strings.Cut(page.Body.String(), "</h1>")
		open, folded, isFolded := strings.Cut(content, "<details")
		if !isFolded {
			folded = open
		}

		for verbose, part := range map[bool]string{false: open, true: folded} {
			var printed strings.Builder
			show.Printer{Terminal: &terminal.Terminal{Out: &printed, Columns: 80, Now: now}}.Verbose(verbose).ShowPlan(p, "")
			want := strings.Replace(printed.String(), "To see all steps, assigned values and reasons, add --verbose.", "", 1)
			if missing := findMissingWords(html.UnescapeString(htmlTag.ReplaceAllString(part, " ")), want); missing != "" {
				t.Errorf("%s, verbose %v: the page lacks %.120q of this plan:\n%s", file, verbose, missing, want)
			}
		}
	}
}

// findMissingWords returns the words of want, from the first one that got lacks at its place.
func findMissingWords(got, want string) string {
	left := anyWord.FindAllString(strings.ToLower(got), -1)
	wanted := anyWord.FindAllString(strings.ToLower(want), -1)
	for i, word := range wanted {
		at := slices.Index(left, word)
		if at < 0 {
			return strings.Join(wanted[i:], " ")
		}
		left = left[at+1:]
	}
	return ""
}
