package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// operatorModule is the release of TiDB Operator that the tests run.
const operatorModule = "github.com/pingcap/tidb-operator@v1.6.6"

// quickBuild compiles Kubernetes and TiDB Operator without optimizations, which the tests do not need.
var quickBuild = []string{"build", "-gcflags=all=-N -l -dwarf=false", "-gcflags=std=", "-ldflags=-s -w"}

// build builds all programs into the directory of this run. It relies on Go's build cache, because
// Kubernetes has about 2,000 packages and TiDB Operator 700.
func (b *harness) build(ctx context.Context) error {
	b.env = append(os.Environ(), "DIR="+b.dir, "PATH="+b.dir+":"+os.Getenv("PATH"), "KUBECONFIG="+filepath.Join(b.dir, "kubeconfig"), "XDG_STATE_HOME="+filepath.Join(b.dir, "state"), "CGO_ENABLED=0")
	for _, program := range []struct{ dir, pkg, name string }{
		{"../..", "./cmd/ebb", "ebb"},
		{"../../playground", ".", "ebb-playground"},
		{"..", ".", "ebb-kube"},
		{".", "./kubernetes", "kubectl"},
	} {
		flags := []string{"build", "-ldflags=-s -w"}
		if program.name == "kubectl" {
			flags = quickBuild
		}
		if err := b.runGo(ctx, program.dir, append(flags, "-o", filepath.Join(b.dir, program.name), program.pkg)...); err != nil {
			return err
		}
	}
	for link, name := range map[string]string{
		"etcd": "kubectl", "kube-apiserver": "kubectl", "kube-controller-manager": "kubectl",
		"kubectl-ebb": "ebb-kube",
	} {
		if err := os.Symlink(name, filepath.Join(b.dir, link)); err != nil {
			return err
		}
	}
	return b.buildOperator(ctx)
}

// buildOperator builds TiDB Operator from the module cache. Its go.mod replaces two nested modules with
// directories that the download lacks, because they are versioned separately.
func (b *harness) buildOperator(ctx context.Context) error {
	r := b.bash(ctx, `
		cd $DIR
		source=$(go mod download -json `+operatorModule+` | jq -r '.Dir // error(.Error)')
		install -m 644 $source/go.mod operator.mod
		install -m 644 $source/go.sum operator.sum
		go mod edit -dropreplace github.com/pingcap/tidb-operator/pkg/apis -dropreplace github.com/pingcap/tidb-operator/pkg/client operator.mod
		echo $source`)
	if r.code != 0 {
		return fmt.Errorf("get %s: %s", operatorModule, r.errs)
	}
	source := strings.TrimSpace(r.out)
	b.env = append(b.env, "OPERATOR="+source)
	return b.runGo(ctx, source, append(quickBuild, "-mod=mod", "-modfile="+filepath.Join(b.dir, "operator.mod"), "-o", b.dir, "./cmd/controller-manager", "./cmd/backup-manager")...)
}

func (b *harness) runGo(ctx context.Context, dir string, args ...string) error {
	c := exec.CommandContext(ctx, "go", args...)
	c.Dir, c.Env = dir, b.env
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("go %v in %s: %w\n%s", args, dir, err, out)
	}
	return nil
}
