name: Bug report
description: Report a wrong result, a crash, or a scale-in that ebb cannot explain
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Do not report a vulnerability here. Follow SECURITY.md instead.
  - type: textarea
    id: result
    attributes:
      label: What happened?
      description: Paste the command, its output and its exit code. Remove addresses that must not be public.
      render: console
    validations:
      required: true
  - type: textarea
    id: expected
    attributes:
      label: What did you expect?
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: ebb version
      description: Paste the output of `ebb version`.
    validations:
      required: true
  - type: input
    id: cluster
    attributes:
      label: Cluster
      description: State the versions of PD and TiKV, the number of stores, and how the cluster was deployed.
      placeholder: PD and TiKV 8.5.7, 12 stores, tiup
    validations:
      required: true
  - type: textarea
    id: bundle
    attributes:
      label: Diagnostic bundle
      description: |
        While the problem lasts, run this command and attach `bundle.json`. Replace `prod` with the name of your cluster or its topology file.

        `ebb diagnose prod --bundle bundle.json --redact`

        The command does not change the cluster. A redacted bundle omits Region keys, and replaces hosts, names and label values with aliases. It keeps numbers, times, states and settings.
  - type: textarea
    id: log
    attributes:
      label: Log
      description: If ebb printed `log:` and a path, attach that file. Otherwise, repeat a read-only command with `--debug`. A log contains host names, user names and paths, so review it first.
