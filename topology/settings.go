package topology

import (
	"maps"
	"path"
	"slices"
	"strings"

	"ebb/internal/text/validate"
	"ebb/internal/x/lists"
)

// Settings are the configuration of a component, with dotted keys.
type Settings map[string]any

// MergeSettings merges configurations from YAML or TOML. Later ones win. To tiup, dotted keys and nested mappings are
// the same.
func MergeSettings(configs ...map[string]any) Settings {
	flat := make(Settings)

	for _, config := range configs {
		for _, key := range slices.Sorted(maps.Keys(config)) {
			flat[key] = config[key]

			nested, _ := config[key].(map[string]any)
			for name, value := range MergeSettings(nested) {
				flat[key+"."+name] = value
			}
		}
	}

	return flat
}

// WithoutFlags returns the settings of a TiKV except those that the flags in tiup's start script override.
func (s Settings) WithoutFlags() Settings {
	rest := maps.Clone(s)
	for _, key := range []string{"storage.data-dir", "log.file.filename", "log-file"} {
		delete(rest, key)
	}

	return rest
}

// Strings returns the values that are not empty, in the order of the keys. A setting is a string or a list of strings.
// TiFlash's "path" has commas between its directories.
func (s Settings) Strings(keys ...string) (texts []string) {
	for _, key := range keys {
		items, isList := s[key].([]any)
		if !isList {
			items = []any{s[key]}
		}

		for _, item := range items {
			switch text, _ := item.(string); {
			case text == "":
			case key == "path":
				texts = append(texts, strings.Split(text, ",")...)
			default:
				texts = append(texts, text)
			}
		}
	}

	return texts
}

// Directories returns the directories that the settings of a component name. Invalid values are left out. A relative
// path starts at deployDir, where the store runs; it is left out if deployDir is "".
func (s Settings) Directories(component Role, deployDir string) (dirs []Directory) {
	for _, layout := range dirLayouts {
		if layout.component != component {
			continue
		}

		for _, value := range s.Strings(layout.keys...) {
			dir := Directory{Path: resolvePath(deployDir, value), Role: layout.role, Component: component}
			if dir.Role == LogFileDir {
				dir = dirOfLog(component, dir.Path)
			}

			if validateWrittenDir(value) == nil && dir.validate() == nil {
				dirs = lists.AppendNew(dirs, dir)
			}
		}
	}

	return dirs
}

// MasterKeyFiles returns the files with the master keys of encryption at rest (TiKV 8.5, encryption/src/config.rs).
// It treats invalid and relative paths as [Settings.Directories] does.
func (s Settings) MasterKeyFiles(deployDir string) (files []string) {
	for _, value := range s.Strings("security.encryption.master-key.path", "security.encryption.previous-master-key.path") {
		if file := resolvePath(deployDir, value); validate.Path(file) == nil {
			files = append(files, file)
		}
	}

	return files
}

// dirOfLog returns the directory of a configured log. A log with a default name is in an ordinary log directory.
func dirOfLog(component Role, file string) Directory {
	for _, owner := range []Role{RoleTiKV, RoleTiFlash} {
		if dir := (Directory{Path: path.Dir(file), Role: LogDir, Component: owner}); dir.Covers(file) {
			return dir
		}
	}

	return Directory{Path: path.Dir(file), Role: LogFileDir, Component: component, File: path.Base(file)}
}

// dataPaths returns the values, as they are written, that name directories with data.
func (s Settings) dataPaths(component Role) (values []string) {
	for _, layout := range dirLayouts {
		if layout.component == component && layout.holdsData {
			values = append(values, s.Strings(layout.keys...)...)
		}
	}

	return values
}
