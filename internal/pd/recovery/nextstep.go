package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ebb/internal/analysis/advice"
	"ebb/internal/failure"
	"ebb/internal/pd/metadata"
	"ebb/pdclient"
	"ebb/topology"
)

// findNextStep returns the index of the step that is due. It inspects the PDs at the new ports, then
// those at their own ports, and then the hosts.
func (r *restorer) findNextStep(ctx context.Context) (int, error) {
	pd, tenant, err := r.readTenant(ctx, r.newEndpoints())
	if err == nil {
		return r.findStepForNewPDs(ctx, pd, tenant)
	}

	if len(r.sess.Options.PDEndpoints) > 0 || len(r.pds) == 0 || pdclient.IsGatewayOff(err) {
		return 0, err
	}

	_, tenant, err = r.readTenant(ctx, r.sess.Topology.PDEndpoints())

	switch {
	case ctx.Err() != nil:
		return 0, ctx.Err()

	case pdclient.IsGatewayOff(err):
		return 0, err

	case tenant.ID == r.restore.ClusterID:
		return r.findStepForServingPDs(ctx)

	case tenant.Bootstrapped:
		return 0, refuse(
			fmt.Errorf("PD is running, but serves cluster %d, not %d",
				tenant.ID, r.restore.ClusterID),
			"check the PD addresses, and that this is the right backup",
		)
	}

	return r.findStepForLostPDs(ctx)
}

// findStepForNewPDs returns the step that is due if a PD responds at the new port.
func (r *restorer) findStepForNewPDs(
	ctx context.Context, pd *pdclient.Client, tenant metadata.StoredCluster,
) (int, error) {
	if tenant.ID == r.restore.ClusterID {
		// A restored PD reports its previous cluster ID until it is restarted.
		if m, err := pd.Members(ctx); len(r.sess.Options.PDEndpoints) > 0 && err == nil && m.ClusterID == tenant.ID {
			return r.findStepForServingPDs(ctx)
		}

		if strings.HasPrefix(tenant.Mark, r.restore.Mark) {
			return stepStopAgain, nil
		}

		resume := "specify it with " + advice.FlagBackup
		if moment, ok := metadata.MomentOf(tenant.Mark); ok {
			resume = "add " + advice.FlagUntil + " " + metadata.FormatTime(moment)
		}

		return 0, refuse(errors.New("the new PDs already contain this cluster, but not from this backup"),
			"to resume the earlier restore, %s; to restore this backup instead, stop the new PDs and add %s %s",
			resume, advice.FlagAcceptRisk, riskOldData)
	}

	if tenant.Bootstrapped {
		return 0, refuse(fmt.Errorf("the PD on the temporary port already serves cluster %d", tenant.ID),
			"if that PD belongs to another cluster, choose a free port with "+advice.FlagPortOffset+"; "+
				"if an empty TiKV has connected to the new PDs, stop both and add "+advice.FlagAcceptRisk+" "+riskOtherCluster)
	}

	members, err := pd.EtcdMembers(ctx)
	started, all := 0, max(len(r.pds), len(r.sess.Options.PDEndpoints))

	for _, m := range members {
		started += min(len(m.ClientURLs), 1)
	}

	switch {
	case err != nil, started >= all:
		return stepWrite, err

	case r.hosts != nil:
		return r.findStepForLostPDs(ctx)

	case slices.Contains(r.opts.Risks, riskMissingPDs):
		return stepWrite, nil
	}

	return 0, refuse(fmt.Errorf("only %d of the %d new PDs have joined the new cluster", started, all),
		"empty their data directories, and start all of them with the same --initial-cluster; "+
			"if a host is permanently lost, add "+advice.FlagAcceptRisk+" "+riskMissingPDs)
}

// findStepForServingPDs returns the step that is due if PD serves the cluster. An interrupted restore
// can have left members at the new port, or stopped.
func (r *restorer) findStepForServingPDs(ctx context.Context) (int, error) {
	if r.hosts != nil {
		isStopped := func(pd *topology.Instance) bool { return !r.isListening(ctx, pd) }

		found, err := r.findData(ctx)
		if err != nil || found.atNewPort || found.restored > 0 && slices.ContainsFunc(r.pds, isStopped) {
			return stepStartRestored, err
		}
	}

	if !r.until.IsZero() {
		return stepStop, r.refuseRollback()
	}

	if r.opts.DryRun {
		r.env.Notef("PD is serving this cluster and needs no restore. After a loss of PD, the steps would be:")

		return stepStop, nil
	}

	return 0, refuse(errors.New("PD is serving this cluster, so there is nothing to restore"),
		"if you have just restored PD, resume scheduling: %v"+
			"; to find a wrong change: %v %s",
		advice.PDResume.On(r.sess.ClusterArgs), r.commandFor("1h ago"), advice.DryRun.String())
}

// refuseRollback refuses to restore an earlier moment while PD serves the cluster, because a restore replaces
// all PD members. A dry run only reports that.
func (r *restorer) refuseRollback() error {
	way := advice.New("undo individual changes with pd-ctl, which needs no downtime. To roll back all of them, "+
		"stop every PD (this stops TiDB), and run: %s %v",
		r.commandFor(metadata.FormatTime(r.until)), advice.FlagAcceptRisk+" "+riskOldData)

	if len(r.sess.Options.PDEndpoints) > 0 {
		way = advice.Text("undo individual changes with pd-ctl, which needs no downtime. To roll back all of them, stop every PD, " +
			"start empty PDs that no TiKV can reach, and restore into those with " +
			advice.FlagUntil + " " + metadata.FormatTime(r.until))
	}

	if r.opts.DryRun {
		r.env.Notef("PD is running, so ebb would refuse this restore. Instead, %s", way)
		return nil
	}

	return refuse(errors.New("PD is running, and ebb restores only into new PDs"),
		"%s; if you have just restored PD: %v", way, advice.PDResume.On(r.sess.ClusterArgs))
}

// findStepForLostPDs returns the first step, and refuses if a host can still have PD's data, of this cluster
// or of another one. The exception is data that an interrupted restore of the same backup has written to a majority.
func (r *restorer) findStepForLostPDs(ctx context.Context) (int, error) {
	if r.hosts == nil {
		logIn := advice.Join(failure.Hints(r.loginErr), "; ")

		return 0, refuseInconclusive(r.loginErr, "%v",
			advice.OneOf(logIn, advice.New("run the steps manually: %v prints the commands", advice.DryRun)))
	}

	const override = "; to discard that data, add " + advice.FlagAcceptRisk + " " + riskOldData

	switch found, err := r.findData(ctx); {
	case len(found.others) > 0 && !slices.Contains(r.opts.Risks, riskOtherCluster):
		return 0, refuse(
			fmt.Errorf("%s; the backup belongs to cluster %d", strings.Join(found.others, "; "), r.restore.ClusterID),
			"check the topology, and that this is the right backup; if the other cluster is in use, start its PDs; "+
				"to discard its data, add "+advice.FlagAcceptRisk+" "+riskOtherCluster)

	case slices.Contains(r.opts.Risks, riskOldData):
		return stepStop, nil

	case err != nil:
		return 0, refuseInconclusive(err, "search for the data manually"+override)

	case found.atNewPort && found.restored == len(found.copies) && found.restored > len(r.pds)/2:
		return stepStopAgain, nil

	case len(found.copies) > 0:
		return 0, refuse(errors.New(strings.Join(found.copies, "; ")),
			"start PD on that host: one copy is enough, and is newer than any backup (docs/metadata.md)"+override)

	case found.unmounted != nil:
		return 0, refuseInconclusive(found.unmounted, "mount the disk, and start PD"+override)
	}

	return stepStop, nil
}
