# Linters are listed one by one, each with its reason; nothing is on by default.
version: "2"

linters:
  default: none
  enable:
    - govet         # what the Go team itself calls a mistake
    - staticcheck   # the widest set of real bugs and deprecated calls
    - errcheck      # an error that is dropped is a step that silently did not happen
    - unused        # dead code misleads the reader
    - ineffassign   # a value that is overwritten before use is usually a bug
    - bodyclose     # a leaked response body leaks a connection to PD
    - errorlint     # errors are wrapped here, so == and type assertions miss them
    - nilerr        # returning nil where err was found turns a failure into a yes
    - noctx         # every remote call must be cancellable
    - fatcontext    # a context that grows in a loop
    - durationcheck # time.Second * time.Second
    - revive        # exported identifiers say what they are for
    - funlen        # a function with many statements does too much
    - depguard      # arrows between packages point one way: see below
    - forbidigo     # streams and exit belong to ui and main
    - gochecksumtype # a frontend handles every event of the reconciler
    - misspell      # comments are read too
    - unconvert     # a conversion that does nothing hides the real type
    - usetesting    # t.Context, t.TempDir: cleaned up with the test
    - nolintlint    # an exception says what and why

  settings:
    govet:
      enable-all: true
      disable:
        - fieldalignment # order of fields is for readers
        - shadow         # err in a nested scope is ordinary Go
    errcheck:
      check-type-assertions: true
      exclude-functions:
        # Writing to a terminal or a pipe that is gone: nothing can be told any more.
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - (*strings.Builder).WriteString
        - (*bytes.Buffer).WriteString
        # bufio keeps its first error until Flush, which is checked.
        - (*bufio.Writer).WriteString
        - (*bufio.Writer).WriteByte
        - (*bufio.Writer).WriteRune
        # Closing what was only read from.
        - (io.Closer).Close
        - (*os.File).Close
        - (net.Conn).Close
        - (net.Listener).Close
    revive:
      rules:
        - name: exported
          arguments: [disableStutteringCheck]
        - name: package-comments
        - name: error-strings
        - name: error-naming
        - name: errorf
        - name: context-as-argument
        - name: dot-imports
        - name: blank-imports
        - name: receiver-naming
        - name: superfluous-else
        - name: unreachable-code
        - name: unused-parameter
        - name: redefines-builtin-id
    funlen:
      # Statements count, not lines: a limit on lines makes them long, and takes the air away.
      lines: -1
      statements: 40
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^fmt\.Print.*$
          msg: write to ui.Streams, so that commands can be tested and run from the shell
        - pattern: ^os\.(Exit|Stdout|Stderr|Stdin)$
          msg: only main and ui reach for the process itself
        - pattern: ^log\.(Fatal|Panic|Print).*$
          msg: return an error; main prints it
        - pattern: ^shellquote\.Join$
          msg: use shellword, the one quoting function; this package only splits the lines of ebb shell
    depguard:
      # The layers of ARCHITECTURE.md. A package imports its own layer and those below it, and the
      # compiler rules out cycles within a layer. Tests may import anything.
      rules:
        foundations:
          list-mode: lax
          files:
            - "**/internal/cli/buildinfo/*.go"
            - "**/internal/text/humanize/*.go"
            - "**/internal/x/lists/*.go"
            - "**/internal/x/parallel/*.go"
            - "**/internal/text/shellword/*.go"
            - "**/internal/text/validate/*.go"
            - "**/internal/cli/ui/*.go"
            - "**/internal/cli/runlog/*.go"
            - "!$test"
          deny:
            - pkg: ebb
              desc: these packages know nothing about clusters
        libraries:
          list-mode: lax
          files:
            - "**/topology/*.go"
            - "**/topology/file/*.go"
            - "**/pdclient/*.go"
            - "**/pdclient/cluster/*.go"
            - "**/sshexec/*.go"
            - "**/jq/*.go"
            - "!$test"
          allow:
            - ebb/internal/text/humanize
            - ebb/internal/x/lists
            - ebb/internal/x/parallel
            - ebb/internal/text/shellword
            - ebb/internal/text/validate
            - ebb/pdclient/cluster
            - ebb/topology$
          deny:
            - pkg: ebb
              desc: a public package depends only on the foundations
        decisions:
          list-mode: lax
          files:
            - "**/internal/analysis/advice/*.go"
            - "**/internal/analysis/finding/*.go"
            - "**/internal/analysis/machine/*.go"
            - "**/internal/analysis/placement/*.go"
            - "**/internal/analysis/diagnose/*.go"
            - "**/internal/plan/change/*.go"
            - "**/internal/analysis/pdhealth/*.go"
            - "**/operators/*.go"
            - "!$test"
          allow:
            - ebb/internal/text/humanize
            - ebb/internal/x/lists
            - ebb/internal/x/parallel
            - ebb/internal/text/shellword
            - ebb/internal/text/validate
            - ebb/pdclient/cluster
            - ebb/internal/analysis/advice
            - ebb/internal/analysis/finding
            - ebb/internal/analysis/machine
            - ebb/internal/analysis/placement
            - ebb/internal/analysis/diagnose
            - ebb/internal/plan/change
            - ebb/internal/analysis/pdhealth
          deny:
            - pkg: ebb
              desc: decisions are computed from values
        plans:
          list-mode: lax
          files:
            - "**/internal/host/*.go"
            - "**/internal/migration/progress/*.go"
            - "**/internal/migration/tune/*.go"
            - "**/internal/migration/limits/*.go"
            - "**/internal/plan/preflight/*.go"
            - "**/internal/host/ownership/*.go"
            - "**/internal/state/*.go"
            - "!$test"
          allow:
            - ebb/internal/text/humanize
            - ebb/internal/x/lists
            - ebb/internal/x/parallel
            - ebb/internal/text/shellword
            - ebb/internal/text/validate
            - ebb/pdclient/cluster
            - ebb/internal/analysis/advice
            - ebb/internal/analysis/finding
            - ebb/internal/analysis/machine
            - ebb/internal/analysis/placement
            - ebb/internal/analysis/diagnose
            - ebb/internal/plan/change
            - ebb/internal/host
            - ebb/internal/migration/progress
            - ebb/internal/migration/tune
            - ebb/internal/migration/limits
            - ebb/internal/migration/window
            - ebb/internal/plan/preflight
            - ebb/internal/host/ownership
            - ebb/internal/state
            - ebb/operators
            - ebb/sshexec
            - ebb/topology$
          deny:
            - pkg: ebb
              desc: plans reach PD and the hosts through interfaces
        no-io:
          list-mode: lax
          files:
            - "**/pdclient/cluster/*.go"
            - "**/topology/*.go"
            - "**/operators/*.go"
            - "**/internal/analysis/advice/*.go"
            - "**/internal/analysis/finding/*.go"
            - "**/internal/analysis/machine/*.go"
            - "**/internal/analysis/placement/*.go"
            - "**/internal/analysis/diagnose/*.go"
            - "**/internal/plan/change/*.go"
            - "**/internal/plan/preflight/*.go"
            - "**/internal/migration/progress/*.go"
            - "**/internal/migration/tune/*.go"
            - "**/internal/host/*.go"
            - "!$test"
          deny:
            - pkg: os$
              desc: a decision that reads files cannot be tested as a value
            - pkg: net/http
              desc: a decision must not depend on the network
        engine:
          list-mode: lax
          files:
            - "**/internal/engine/reconcile/*.go"
            - "**/internal/engine/job/*.go"
            - "**/internal/session/*.go"
            - "**/internal/host/statusapi/*.go"
            - "**/internal/pd/metadata/*.go"
            - "**/internal/failure/*.go"
            - "!$test"
          deny:
            - pkg: ebb/internal/operation/scalein
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/operation/fence
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/operation/prune
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/operation/drain
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/operation/orphans
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/pd/recovery
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/pd/defrag
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/observe/inventory
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/observe/audit
              desc: the operations depend on the engine, not the reverse
            - pkg: ebb/internal/observe/bundle
              desc: the operations depend on the engine, not the reverse
        no-terminal:
          list-mode: lax
          files: ["$all", "!$test", "!**/cmd/**", "!**/internal/cli/ui/**", "!**/playground/**", "!**/kube/**"]
          deny:
            - pkg: ebb/cmd
              desc: the command line depends on the engine, not the reverse
            - pkg: ebb/internal/cli/ui
              desc: report events to a frontend instead
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
            - pkg: github.com/AlecAivazis/survey
              desc: prompts belong to internal/cli/ui
            - pkg: github.com/olekukonko/tablewriter
              desc: tables belong to internal/cli/ui
        render:
          list-mode: lax
          files:
            - "**/cmd/render/*.go"
            - "!$test"
          deny:
            - pkg: ebb/pdclient$
              desc: rendering fetches nothing
            - pkg: ebb/sshexec
              desc: rendering fetches nothing
            - pkg: ebb/internal/session
              desc: rendering fetches nothing
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
        fakes:
          list-mode: lax
          files:
            - "**/cmd/*.go"
            - "!$test"
          deny:
            - pkg: ebb/pdclient/pdtest
              desc: the in-memory PD is for tests
    nolintlint:
      require-explanation: true
      require-specific: true
    staticcheck:
      checks:
        - all
        - -ST1000 # revive's package-comments says it once per package
        - -ST1003 # PD's own spelling of names is kept
        - -QF1001 # "not (a and b)" can be what is meant
        - -QF1008 # the name of an embedded part can say whose method it is

  exclusions:
    rules:
      # Tests: long tables are fine, and a failing write fails the test anyway.
      - path: _test\.go
        linters: [funlen, errcheck, noctx, bodyclose, forbidigo]
      - path: _test\.go
        linters: [revive]
        text: "^(exported|unused-parameter)"
      # The places that own the process.
      - path: ^(internal/cli/ui|internal/testing/testreport|cmd/ebb|cmd/gen-man|examples)/
        linters: [forbidigo]
      # The playground is a main program of its own, and what it starts ends by
      # being stopped, not with the context of the call that started it.
      - path: ^playground/
        linters: [forbidigo, noctx]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

formatters:
  enable:
    - gofmt     # the one format
    - goimports # standard library, then others, then this module
  settings:
    goimports:
      local-prefixes: [ebb]
