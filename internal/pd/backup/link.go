package backup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/pd/metadata"
	"ebb/internal/session"
)

// rememberDir links dir from the default directory, if dir has a backup. A restore refuses to continue
// if a linked directory has none.
func rememberDir(env *session.Env, dir string) {
	if paths, _ := metadata.List(dir, 0); len(paths) == 0 {
		return
	}

	if err := LinkDir(DefaultDir(env), dir); err != nil {
		env.Warnf("ebb %s will need %s %s: %v", advice.PDRestore, advice.FlagDir, dir, err)
	}
}

// LinkDir creates a symbolic link to dir in defaultDir. The name of the link starts with "_".
func LinkDir(defaultDir, dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}

	if err := os.MkdirAll(defaultDir, 0o700); err != nil {
		return err
	}

	// Different directories can have the same name, such as /a/b and /a_b.
	for link := filepath.Join(defaultDir, strings.ReplaceAll(dir, "/", "_")); ; link += "_" {
		err := os.Symlink(dir, link)
		if !errors.Is(err, os.ErrExist) {
			return err
		}

		if target, _ := os.Readlink(link); target == dir {
			return nil
		}
	}
}
