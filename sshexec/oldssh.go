package sshexec

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// OpenSSH before 7.6, as in CentOS 7, lacks StrictHostKeyChecking=accept-new, and with "no" it logs in despite a
// changed key. Every login therefore uses "yes". An unknown key is saved by a separate connection that does not
// authenticate. ssh never saves a changed or revoked key (check_host_key in sshconnect.c, OpenSSH 7.4).

// hop is a host that the ssh program logs in to.
type hop struct {
	config *hostConfig
	args   []string // of ssh
}

// probeAcceptNew reports whether the ssh program supports StrictHostKeyChecking=accept-new.
func (p *Pool) probeAcceptNew() bool {
	_, err := p.readConfig(p.life, "localhost", "-F", os.DevNull, "-o", "StrictHostKeyChecking=accept-new")
	return err == nil
}

// isUnknownKey reports whether ssh has refused a host because known_hosts has no key for it.
func isUnknownKey(err error) bool {
	return err != nil && strings.Contains(err.Error(), "host key is known for")
}

// saveUnknownKeys lets ssh add the unknown keys of the route to known_hosts, where ssh_config allows that.
func (r *route) saveUnknownKeys(ctx context.Context) error {
	hops := slices.Clone(r.jumps)

	if r.Transport == System {
		args, err := r.masterFlags("none")
		if err != nil {
			return err
		}

		hops = append(hops, hop{r.config, args})
	}

	for _, h := range hops {
		if !h.config.isEnabled("stricthostkeychecking") {
			r.saveUnknownKey(ctx, h)
		}
	}

	return nil
}

func (r *route) saveUnknownKey(ctx context.Context, h hop) {
	ctx, cancel := r.withConnectTimeout(ctx)
	defer cancel()

	overrides := []string{ // the first value of an option wins
		"-o", "StrictHostKeyChecking=no", "-o", "PreferredAuthentications=none", "-o", "ControlPath=none",
		"-o", "PermitLocalCommand=no", "-a", "-x",
	}

	command := exec.CommandContext(ctx, "ssh", append(overrides, h.args...)...)
	command.WaitDelay = time.Second // for its proxy command

	messages, _ := command.CombinedOutput() // it fails by design; the next login reports a key that was not saved
	r.countSavedKey(string(messages))
}
