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
      # Values and arithmetic at the bottom, domain packages that know neither the
      # terminal nor the network, cmd on top. Tests may join what the code keeps apart.
      rules:
        cluster:
          list-mode: lax
          files: ["**/pdclient/cluster/*.go", "!$test"]
          deny:
            - pkg: ebb
              desc: the shared values and their quorum arithmetic depend on nothing
            - pkg: os$
              desc: a decision that reads files cannot be planned, shown and tested as a value
            - pkg: net/http
              desc: a decision must not depend on what a network answers while it is made
            - pkg: golang.org/x/sys
              desc: a decision does not speak to the system
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
            - pkg: github.com/AlecAivazis/survey
              desc: questions are asked by internal/ui
            - pkg: github.com/olekukonko/tablewriter
              desc: tables are drawn by internal/ui
        topology:
          list-mode: lax
          files: ["**/topology/*.go", "!$test"]
          allow: [ebb/pdclient/cluster, ebb/internal/lists, ebb/internal/shellword, ebb/internal/validate]
          deny:
            - pkg: ebb
              desc: an inventory is parsed, edited as bytes and matched to stores; it decides nothing
            - pkg: os$
              desc: a decision that reads files cannot be planned, shown and tested as a value
            - pkg: net/http
              desc: a decision must not depend on what a network answers while it is made
            - pkg: golang.org/x/sys
              desc: a decision does not speak to the system
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
            - pkg: github.com/AlecAivazis/survey
              desc: questions are asked by internal/ui
            - pkg: github.com/olekukonko/tablewriter
              desc: tables are drawn by internal/ui
        domain:
          list-mode: lax
          files: ["**/operators/*.go", "**/internal/diagnose/*.go", "**/internal/placement/*.go", "**/internal/change/*.go", "!$test"]
          allow: [ebb/internal/advice, ebb/internal/change, ebb/pdclient/cluster, ebb/internal/finding, ebb/internal/placement, ebb/internal/lists, ebb/internal/shellword, ebb/internal/validate]
          deny:
            - pkg: ebb
              desc: these packages decide from values; cmd joins them with the outside
            - pkg: os$
              desc: a decision that reads files cannot be planned, shown and tested as a value
            - pkg: net/http
              desc: a decision must not depend on what a network answers while it is made
            - pkg: golang.org/x/sys
              desc: a decision does not speak to the system
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
            - pkg: github.com/AlecAivazis/survey
              desc: questions are asked by internal/ui
            - pkg: github.com/olekukonko/tablewriter
              desc: tables are drawn by internal/ui
        decommission:
          list-mode: lax
          files: ["**/internal/decommission/*.go", "**/internal/tune/*.go", "!$test"]
          allow: [ebb/internal/advice, ebb/internal/change, ebb/pdclient/cluster, ebb/internal/finding, ebb/internal/placement, ebb/internal/diagnose, ebb/internal/decommission, ebb/internal/ownership, ebb/internal/state, ebb/sshexec, ebb/topology$, ebb/operators, ebb/internal/lists, ebb/internal/shellword, ebb/internal/validate]
          deny:
            - pkg: ebb
              desc: plans act through interfaces that cmd supplies
            - pkg: os$
              desc: a decision that reads files cannot be planned, shown and tested as a value
            - pkg: net/http
              desc: a decision must not depend on what a network answers while it is made
            - pkg: golang.org/x/sys
              desc: a decision does not speak to the system
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
            - pkg: github.com/AlecAivazis/survey
              desc: questions are asked by internal/ui
            - pkg: github.com/olekukonko/tablewriter
              desc: tables are drawn by internal/ui
        pdclient:
          list-mode: lax
          files: ["**/pdclient/*.go", "!$test"]
          allow: [ebb/pdclient/cluster, ebb/internal/lists, ebb/internal/shellword, ebb/internal/validate]
          deny:
            - pkg: ebb
              desc: the wire shapes of PD come out as cluster values
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
            - pkg: github.com/AlecAivazis/survey
              desc: questions are asked by internal/ui
            - pkg: github.com/olekukonko/tablewriter
              desc: tables are drawn by internal/ui
        foundations:
          list-mode: lax
          files: ["**/sshexec/*.go", "**/jq/*.go", "!$test"]
          allow: [ebb/internal/shellword, ebb/internal/validate]
          deny:
            - pkg: ebb
              desc: commands on hosts, JSON programs and the journal know nothing of stores
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
            - pkg: github.com/AlecAivazis/survey
              desc: questions are asked by internal/ui
            - pkg: github.com/olekukonko/tablewriter
              desc: tables are drawn by internal/ui
        ui:
          list-mode: lax
          files: ["**/internal/ui/*.go", "!$test"]
          deny:
            - pkg: ebb
              desc: terminal primitives know nothing of TiKV
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
        render:
          list-mode: lax
          files: ["**/cmd/render/**/*.go", "!$test"]
          deny:
            - pkg: ebb/pdclient
              desc: rendering turns values into text and fetches nothing
            - pkg: ebb/sshexec
              desc: rendering turns values into text and fetches nothing
            - pkg: github.com/spf13
              desc: rendering is the same for a command and a test
        engine:
          list-mode: lax
          files:
            - "**/internal/session/*.go"
            - "**/internal/statusapi/*.go"
            - "**/internal/failure/*.go"
            - "**/internal/job/*.go"
            - "**/internal/drain/*.go"
            - "**/internal/reconcile/*.go"
            - "**/internal/scalein/*.go"
            - "**/internal/prune/*.go"
            - "**/internal/fence/*.go"
            - "**/internal/tune/*.go"
            - "**/internal/orphans/*.go"
            - "**/internal/pdrecover/*.go"
            - "**/internal/inventory/*.go"
            - "**/internal/audit/*.go"
            - "**/internal/bundle/*.go"
            - "!$test"
          deny:
            - pkg: ebb/cmd
              desc: the command line depends on the engine, not the reverse
            - pkg: ebb/internal/ui
              desc: the engine reports through interfaces and does not use the terminal
            - pkg: github.com/spf13
              desc: flags are parsed in cmd
        fakes:
          list-mode: lax
          files: ["**/cmd/**/*.go", "!$test", "!**/playground/**"]
          deny:
            - pkg: ebb/pdclient/pdtest
              desc: a PD in memory belongs into tests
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
      - path: ^(internal/ui|cmd/ebb)/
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
