package decommission

import (
	"context"
	"fmt"
	"path"
	"time"

	"ebb/internal/change"
	"ebb/internal/cluster"
	"ebb/internal/finding"
)

// stopPatience is how often, a second apart, a stopped unit is looked at until its processes and ports
// are gone.
const stopPatience = 30

// planSteps plans what is done on the host of the target. It reports whether the host is clean then.
func (w *pruning) planSteps() (clean bool) {
	t := w.target
	found := w.err == nil && w.found()
	clean = found && len(t.Withheld()) == 0

	if found {
		w.planUnit(t.Unit)
		w.planDirs(t.Dirs)

		for _, e := range t.Exporters {
			w.planUnit(e.Unit)
			w.planDirs(e.Dirs)
		}

		for _, kept := range t.Kept {
			clean = clean && !(kept.Data && w.seen.Dirs[kept.Path].Data)
		}
	}

	s := change.Step{Kind: StepCleaned, Text: fmt.Sprintf("note that %s is clean", t.name())}

	if !clean {
		noted := t.Noted && t.Node == "" && !found
		s = change.Step{
			Kind: StepCleanLater,
			Done: noted,
			Text: fmt.Sprintf("note that %s on %s is still to be cleaned", t.name(), t.Host),
		}
	}

	if t.Destroyed = w.Destroyed && !found; t.Destroyed {
		s.Done, s.Text = false, fmt.Sprintf("note that the machine of %s was destroyed; ebb asks no more about it",
			t.name())
	}

	w.add(s, func(ctx context.Context) error { return w.Note(ctx, t, clean) })

	return clean
}

// add plans a step for the host of the target.
func (w *pruning) add(s change.Step, do func(context.Context) error) {
	s.StoreID, s.Host = w.target.StoreID, w.target.Host
	s.Group, s.Aside = "host "+w.target.Host, true
	if !s.Done {
		w.left++
	}

	s.Do = func(ctx context.Context) (string, error) {
		err := do(ctx)
		if err == nil {
			w.left--
		}

		return "", err
	}

	w.plan.Add(s)
}

// onHost plans a command there. Nothing is done before the second opinion on the store was taken again.
func (w *pruning) onHost(s change.Step, c Command) {
	w.add(s, func(ctx context.Context) error {
		if err := w.begin(ctx); err != nil {
			return err
		}

		if _, err := w.host.Run(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", s.Text, err)
		}

		return nil
	})
}

// begin logs in for the first step.
func (w *pruning) begin(ctx context.Context) error {
	if w.host != nil {
		return nil
	}

	t, now := w.target, w.census.Again(ctx)
	if err := change.Err(VerbPrune, []finding.Finding{now.Left(ctx, t.StoreID)}); err != nil {
		return err
	}

	if err := t.replaced(now.stores, w.seen.Advertised); err != nil {
		return err
	}

	h, err := w.Host(ctx, &t.Place)
	if err != nil {
		return err
	}

	if t.StoreID != 0 && t.BegunOn != w.seen.Machine {
		t.BegunOn = w.seen.Machine
		if err := w.Note(ctx, t, false); err != nil {
			return err
		}
	}

	w.host = h

	return nil
}

func (w *pruning) planUnit(name string) {
	t, u := w.target, w.seen.Units[name]
	c := t.script(stopUnit+`stop "$1" "$2"`, name, fmt.Sprint(inOrder))
	c.Doing = "stop " + name

	w.onHost(change.Step{
		Kind: StepStopUnit,
		Unit: name,
		Done: !u.Exists() || !u.Running(),
		Text: fmt.Sprintf("stop %s on %s", name, t.Host),
	}, c)

	if name == t.Unit {
		text := fmt.Sprintf("verify that no process uses the directories of %s and that nothing listens on its ports",
			t.name())
		w.add(change.Step{Kind: StepVerifyStopped, Unit: name, Text: text}, w.verifyStopped)
	}

	// Only root, or the login user itself, can put a link there. A mask is one.
	const remove = `[ -L "$units/$1" ] || [ ! -e "$units/$1" ] || ctl disable -- "$1" || exit
rm -f -- "$units/$1" && ctl daemon-reload`

	text := fmt.Sprintf("disable it, and remove its unit file %s/%s", t.unitFiles(), name)
	done := !u.Exists() || u.FragmentPath == ""

	w.onHost(change.Step{
		Kind: StepRemoveUnitFile,
		Unit: name,
		Done: done,
		Path: path.Join(w.seen.UnitFiles, name),
		Text: text,
	}, t.script(remove, name))
}

// verifyStopped waits until nothing of the store runs any more.
func (w *pruning) verifyStopped(ctx context.Context) error {
	if err := w.begin(ctx); err != nil {
		return err
	}

	for attempt := 0; ; attempt++ {
		now, err := w.target.Look(ctx, w.host, ToStop, w.Now, nil, nil)
		if err != nil {
			return err
		}

		running, _ := now.Runs(&w.target.Place)
		if running == "" {
			return nil
		}

		if attempt >= stopPatience {
			return fmt.Errorf("verify that %s has stopped: %s is still there", w.target.name(), running)
		}

		if err := w.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

func (w *pruning) planDirs(dirs []Dir) {
	for _, d := range dirs {
		seen := w.seen.Dirs[d.Path]
		s := change.Step{Kind: StepDelete, Path: d.Path, Bytes: seen.Bytes, Done: !seen.Exists}

		at, size := fmt.Sprintf("%s directory %s:%s", d.Kind, w.target.Host, d.Path), cluster.FormatBytes(seen.Bytes)
		switch {
		case !seen.Exists:
			s.Text = "delete " + at
		case w.KeepData:
			s.Kind, s.To = StepRename, d.Path+".ebb-"+w.Now.UTC().Format("20060102T150405")
			s.Text = fmt.Sprintf("rename %s (%s) to %s", at, size, s.To)
		case w.seen.isMount(d.Path):
			s.Kind = StepEmpty
			s.Text = fmt.Sprintf("delete everything in %s (%s), which is a mount point", at, size)
		default:
			s.Text = fmt.Sprintf("delete %s (%s)", at, size)
		}

		w.onHost(s, removal(s.Kind, s.Path, s.To))
	}
}

// removal deletes a directory, or what is in it, or renames it. The command stays on one file system and
// follows no symbolic link: whoever owns a directory above could put one there at any moment, and root
// must not follow it. So it changes into the directory, and compares where that leads: the kernel names
// the working directory without symbolic links. What follows acts on names in there. A bind mount of the
// same file system would be followed, as rm and find tell file systems by their device. And a
// disk that is to be emptied must still be mounted.
func removal(kind change.Kind, dir, to string) Command {
	const enter = `mounted=$(while read -r _ _ _ _ at _; do
  case $at in "$6" | "$6"/*) printf '%s\n' "$at" ;; esac
done </proc/self/mountinfo) || exit
[ "$(printf %s "$mounted" | uniq)" = "$4" ] || { echo "the mounts at $1 have changed" >&2; exit 1; }
cd -P -- "$2" || exit
[ "$(readlink /proc/self/cwd)" = "$2" ] || { echo "a symbolic link is on the way to $2 now" >&2; exit 1; }
[ ! -L "./$3" ] || { echo "$1 is a symbolic link now" >&2; exit 1; }
`

	script := map[change.Kind]string{
		StepDelete: `rm -rf --one-file-system -- "./$3" && [ ! -e "./$3" ]`,
		StepEmpty:  `find . -xdev -mindepth 1 -delete`,
		StepRename: `[ ! -e "./$5" ] && [ ! -L "./$5" ] && mv -T -- "./$3" "./$5"`,
	}[kind]

	parent, name, mount := path.Dir(dir), path.Base(dir), ""
	if kind == StepEmpty {
		parent, name, mount = dir, ".", escapeMount.Replace(dir)
	}

	return Command{
		Argv: []string{
			"sh", "-c", enter + script, "sh", dir, parent, name, mount, path.Base(to), escapeMount.Replace(dir),
		},
		Timeout: 6 * time.Hour, // terabytes on a slow disk
		Doing:   fmt.Sprintf("%s %s", kind, dir),
	}
}
