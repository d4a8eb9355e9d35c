package e2e

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TiKV 7.5.7 rejects badSetting with badSettingLog.
const (
	badSetting    = "end-point-recursion-limit = 10"
	badSettingLog = `[2026/12/31 01:37:06.751 +00:00] [FATAL] [setup.rs:311] ["invalid configuration: ` +
		`\"[src/server/config.rs:384]: server.end-point-recursion-limit is too small\""] [thread_id=1]`
)

// backOff is how long the kubelet waits before it starts a failed container again.
const backOff = 5 * time.Second

func isCrashing(pod *corev1.Pod) bool {
	return len(pod.Status.ContainerStatuses) > 0 && pod.Status.ContainerStatuses[0].State.Waiting != nil
}

func (c *managedCluster) lacksMemory(pod *corev1.Pod) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return pod.Name == c.hungryPod && pod.Spec.Containers[0].Resources.Limits.Memory().Value() < 2<<30
}

// runStore starts the store of a pod, or reports that its container has failed once more.
func (k *kubelet) runStore(ctx context.Context, c *managedCluster, pod *corev1.Pod) error {
	var restarts int32
	if isCrashing(pod) {
		status := pod.Status.ContainerStatuses[0]
		if time.Since(status.LastTerminationState.Terminated.FinishedAt.Time) < backOff {
			return nil
		}
		restarts = status.RestartCount
	}

	config, err := k.readConfig(ctx, pod)
	if err != nil {
		return err
	}

	end := &corev1.ContainerStateTerminated{Reason: "Error", ExitCode: 1, StartedAt: metav1.Now(), FinishedAt: metav1.Now(), ContainerID: "simulated://1"}
	log := "starting tikv-server ...\n"

	switch {
	case c.lacksMemory(pod):
		end.ExitCode = 137
	case strings.Contains(config, badSetting):
		log += badSettingLog + "\n"
	default:
		if err := k.startStore(ctx, c, pod); err != nil {
			return err
		}
		return k.launch(ctx, pod)
	}

	if restarts == 0 && pod.Status.Phase == corev1.PodRunning {
		if err := c.stopStore(ctx, pod.Name); err != nil {
			return err
		}
	}
	if err := os.WriteFile(k.log(pod.Namespace, pod.Name), []byte(log), 0o600); err != nil {
		return err
	}
	return k.reportStatus(ctx, pod, corev1.PodRunning, corev1.ContainerStatus{
		RestartCount:         restarts + 1,
		State:                corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
		LastTerminationState: corev1.ContainerState{Terminated: end},
	})
}

// readConfig returns the configuration file that a TiKV pod has mounted.
func (k *kubelet) readConfig(ctx context.Context, pod *corev1.Pod) (string, error) {
	for _, volume := range pod.Spec.Volumes {
		if volume.Name == "config" {
			config, err := k.CoreV1().ConfigMaps(pod.Namespace).Get(ctx, volume.ConfigMap.Name, metav1.GetOptions{})
			return config.Data["config-file"], err
		}
	}
	return "", fmt.Errorf("pod %s has no configuration", pod.Name)
}

// uids returns the UIDs of objects, which are given as arguments of kubectl get.
func uids(t *testing.T, objects string) string {
	t.Helper()
	r := e2e.bash(t.Context(), "kubectl get -n managed "+objects+" -o json | jq -c '[(.items // [.])[].metadata.uid]'")
	if r.code != 0 {
		t.Fatal(r.errs)
	}
	return r.out
}

// Someone deletes the claim of a live store, whose volume is not retained. No other store can take its Regions at first.
func TestDeletedClaimOfALiveStore(t *testing.T) {
	c := startManagedCluster(t, "claim", 3, "")
	old, pod := c.store(1), c.pod(1)
	volume := "pv/" + e2e.bash(t.Context(), "kubectl get -n managed pvc tikv-"+pod+" -o jsonpath='{.spec.volumeName}'").out
	waitForPolicy := func(policy string) {
		wait(t, "kubectl get "+volume+" -o jsonpath='{.spec.persistentVolumeReclaimPolicy}' | grep "+policy)
	}

	c.patch(t, `{"pvReclaimPolicy": "Delete"}`)
	waitForPolicy("Delete")
	must(t, "kubectl delete -n managed --wait=false pvc tikv-"+pod)

	// TiDB Operator reverts a patch of the volume.
	must(t, "kubectl patch "+volume+` -p '{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}'`)
	waitForPolicy("Delete")

	if out := ebb(t, 3, "check -n managed "+pod).out; strings.Contains(out, "/pods/") {
		t.Error("check prints the deletion of the pod")
	}

	commands := c.followAdvice(t, "claim-deleted", "pod-holds-claims")
	if last := commands[len(commands)-1]; !strings.Contains(last, "/pods/"+pod) || strings.Count(strings.Join(commands, "\n"), " delete ") != 1 {
		t.Errorf("the commands are %q, want one deletion, at the end", commands)
	}
	if c.store(1) == old {
		t.Error("the pod still has its old store")
	}
	must(t, fmt.Sprintf(`curl -sf %s/pd/api/v1/store/%s | jq -e '.store.state_name == "Tombstone"'`, c.pd, old))
	wait(t, "kubectl get "+volume+` -o json | jq -e '.spec.persistentVolumeReclaimPolicy == "Retain" and .status.phase == "Released"'`)
}

// TiDB Operator cannot reach the simulated stores, so only its timeout ends a leader eviction. With a crashing store, that is
// also so in a real cluster.
func TestBadRollout(t *testing.T) {
	c := startManagedCluster(t, "rollout", 3, "configUpdateStrategy: RollingUpdate, evictLeaderTimeout: 1s, limits: {memory: 1Gi}")
	store, pod := c.store(2), c.pod(2)
	kept := fmt.Sprintf("pod/%s pod/%s pvc/tikv-%s", c.pod(0), c.pod(1), pod)
	before := uids(t, kept)

	checkKept := func(t *testing.T) {
		if after := uids(t, kept); after != before || c.store(2) != store {
			t.Errorf("the other pods and the claim were %s, and are %s; store %s has become store %s", before, after, store, c.store(2))
		}
	}

	c.patch(t, `{"tikv": {"config": "[server]\n`+badSetting+`\n"}}`)
	waitForFinding(t, "crashing", "stuck")

	if out := ebb(t, 3, "stuck -n managed").out; !strings.Contains(out, badSetting) || strings.Contains(out, "scale-in") || strings.Contains(out, "/pods/") {
		t.Error("stuck does not show the setting, or prints a replacement or a deletion")
	}

	// The correction does not reach the pod.
	crashing := uids(t, "pod/"+pod)
	c.patch(t, `{"tikv": {"config": {}, "evictLeaderTimeout": null}}`)
	waitForFinding(t, "outdated-revision", "stuck")
	time.Sleep(10 * time.Second)

	if uids(t, "pod/"+pod) != crashing {
		t.Fatal("TiDB Operator has restarted the pod by itself")
	}
	if commands := c.followAdvice(t, "outdated-revision"); len(commands) != 1 || !strings.Contains(commands[0], "/pods/"+pod) {
		t.Errorf("the commands are %q, want the deletion of the pod", commands)
	}
	c.waitForStatus(t, `.phase == "Normal"`)
	checkKept(t)

	t.Run("a higher memory limit reaches a pod that was not restarted", func(t *testing.T) {
		c.mu.Lock()
		c.hungryPod = pod
		c.mu.Unlock()

		waitForFinding(t, "crashing", "stuck")
		ebb(t, 3, "stuck -n managed")
		c.patch(t, `{"tikv": {"limits": {"memory": "2Gi"}}}`)
		c.waitForStatus(t, ".statefulSet | .currentRevision != .updateRevision")

		// A deletion only brings the old limit back.
		must(t, "kubectl delete -n managed pod "+pod)
		waitForFinding(t, "crashing", "stuck")

		// The guard waits until the last heartbeat is no longer recent.
		wait(t, "(ebb kube stuck -n managed || true) | grep 'patch pod'")

		patch := command(t, ebb(t, 3, "stuck -n managed").out, "kubectl", "patch pod")
		t.Logf("$ %s", patch)
		must(t, patch)
		wait(t, `ebb kube display -n managed -o json | jq -e '.stores[2].slot_state == "healthy"'`)
		checkKept(t)

		if r := e2e.bash(t.Context(), patch); r.code == 0 {
			t.Error("the command also applies to the new pod")
		}
	})
}
