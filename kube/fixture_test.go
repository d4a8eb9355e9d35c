package main

import (
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic/fake"
	"sigs.k8s.io/yaml"

	"ebb/internal/cli/ui"
	"ebb/pdclient/pdtest"
)

// fixture is a fake Kubernetes API with a fake PD.
type fixture struct {
	*testing.T
	*ui.TestStreams

	kube kube // each run gets a copy
	fake *fake.FakeDynamicClient
	pd   *pdtest.PD
}

const namespace = `
---
{apiVersion: v1, kind: Namespace, metadata: {name: tidb}}
`

// newFixture loads the YAML documents in manifest, after it has applied edits of the form "old => new".
func newFixture(t *testing.T, manifest string, edits ...string) *fixture {
	manifest += namespace
	for _, edit := range edits {
		old, now, _ := strings.Cut(edit, " =>")
		if !strings.Contains(manifest, old) {
			t.Fatalf("there is no %q", old)
		}

		manifest = strings.ReplaceAll(manifest, old, strings.TrimPrefix(now, " "))
	}

	var objects []runtime.Object
	for text := range strings.SplitSeq(manifest, "\n---\n") {
		object := new(unstructured.Unstructured)
		check(t, yaml.Unmarshal([]byte(text), &object.Object))

		if object.Object != nil {
			objects = append(objects, object)
		}
	}

	kinds := map[kind]string{}
	for _, of := range []kind{
		pods, nodes, events, claims, volumes, attachments, jobs, tikvs, tikvGroups, tiflashes, tiflashGroups,
		operator1.clusters, operator1.backups, operator1.restores,
		operator2.clusters, operator2.backups, operator2.restores,
	} {
		kinds[of] = of.Resource + "List"
	}

	w := &fixture{T: t, TestStreams: ui.NewTestStreams(""), pd: pdtest.New(t, pdtest.V8_5)}
	w.pd.StopClock()
	w.fake = fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), kinds, objects...)
	w.kube = kube{Streams: w.Streams, dynamic: w.fake}

	return w
}

func check(t *testing.T, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

// run runs a command line and checks its exit code. The output must contain each text, and must not
// contain a text that is prefixed with "!".
func (w *fixture) run(want int, line string, texts ...string) {
	w.Helper()
	w.OutBuf.Reset()
	w.ErrBuf.Reset()

	k := w.kube
	code := k.main(w.Context(), strings.Fields("ebb-kube -n tidb --pd="+w.pd.URLs()[0]+" "+line))
	out := strings.ReplaceAll(w.OutBuf.String()+w.ErrBuf.String(), " --pd="+w.pd.URLs()[0], "")

	if code != want {
		w.Errorf("%s: exit code %d, want %d\n%s", line, code, want, out)
	}

	for _, text := range texts {
		if bare, not := strings.CutPrefix(text, "!"); strings.Contains(out, bare) == not {
			w.Errorf("want %q in\n%s", text, out)
		}
	}
}

// testCase is a row of a test table. The edits of the manifest and the expected texts are separated by " |
// ".
type testCase struct {
	name  string
	edits string
	code  int
	want  string
}

func split(list string) []string {
	return slices.DeleteFunc(strings.Split(list, " | "), func(s string) bool { return s == "" })
}

// runCases runs a command line for each test case, in a new fixture that prepare has set up.
func runCases(t *testing.T, manifest, line string, prepare func(*fixture, testCase), examples []testCase) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()

			w := newFixture(t, manifest, split(e.edits)...)
			prepare(w, e)
			w.run(e.code, line, split(e.want)...)
		})
	}
}
