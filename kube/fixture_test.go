package main

import (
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

// edit replaces a text everywhere in a manifest.
type edit struct{ old, replacement string }

func applyEdits(t *testing.T, manifest string, edits ...edit) string {
	t.Helper()

	for _, e := range edits {
		if !strings.Contains(manifest, e.old) {
			t.Fatalf("there is no %q", e.old)
		}

		manifest = strings.ReplaceAll(manifest, e.old, e.replacement)
	}

	return manifest
}

// newFixture loads the YAML documents in manifest, after it has applied the edits.
func newFixture(t *testing.T, manifest string, edits ...edit) *fixture {
	manifest = applyEdits(t, manifest+namespace, edits...)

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

// run runs a command line and checks its exit code. The output must contain each text.
func (w *fixture) run(code int, line string, texts ...string) {
	w.Helper()
	w.expect(line, exits(code, texts...))
}

// expectation is the exit code of a command, and the texts that its output has and lacks.
type expectation struct {
	code       int
	has, lacks []string
}

// exits expects an exit code, and an output that contains each text.
func exits(code int, texts ...string) expectation {
	return expectation{code: code, has: texts}
}

// without also expects that the output contains none of the texts.
func (e expectation) without(texts ...string) expectation {
	e.lacks = texts
	return e
}

// expect runs a command line and checks its result.
func (w *fixture) expect(line string, want expectation) {
	w.Helper()
	w.OutBuf.Reset()
	w.ErrBuf.Reset()

	k := w.kube
	code := k.main(w.Context(), strings.Fields("ebb-kube -n tidb --pd="+w.pd.URLs()[0]+" "+line))
	out := strings.ReplaceAll(w.OutBuf.String()+w.ErrBuf.String(), " --pd="+w.pd.URLs()[0], "")

	if code != want.code {
		w.Errorf("%s: exit code %d, want %d\n%s", line, code, want.code, out)
	}

	for _, text := range want.has {
		if !strings.Contains(out, text) {
			w.Errorf("want %q in\n%s", text, out)
		}
	}

	for _, text := range want.lacks {
		if strings.Contains(out, text) {
			w.Errorf("want no %q in\n%s", text, out)
		}
	}
}

// testCase is a row of a test table.
type testCase struct {
	name  string
	edits []edit // of the manifest
	want  expectation
}

// runCases runs a command line for each test case, in a new fixture that prepare has set up.
func runCases(t *testing.T, manifest, line string, prepare func(*fixture, testCase), examples []testCase) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()

			w := newFixture(t, manifest, e.edits...)
			prepare(w, e)
			w.expect(line, e.want)
		})
	}
}
