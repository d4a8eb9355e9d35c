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
      # The families of ARCHITECTURE.md, from the bottom up. A family imports only those below it, and the
      # compiler rules out cycles within a family. Tests may import anything.
      rules:
        foundations:
          list-mode: lax
          files: ["**/internal/text/**", "**/internal/x/**", "**/internal/cli/**", "!$test", "!**/*test/*.go"]
          allow:
            - ebb/internal/text/prose
          deny:
            - pkg: ebb
              desc: these packages know nothing about clusters
        libraries:
          list-mode: lax
          files: ["**/topology/**", "**/pdclient/**", "**/sshexec/**", "**/jq/**", "!$test", "!**/*test/*.go"]
          allow:
            - ebb/internal/text/
            - ebb/internal/x/
            - ebb/pdclient/cluster
            - ebb/topology$
          deny:
            - pkg: ebb
              desc: a public package depends only on the foundations
        analysis:
          list-mode: lax
          files: ["**/internal/analysis/**", "**/operators/**", "!$test", "!**/*test/*.go"]
          allow:
            - ebb/internal/text/
            - ebb/internal/x/
            - ebb/pdclient/cluster
            - ebb/internal/analysis/
          deny:
            - pkg: ebb
              desc: decisions are computed from values
        state:
          list-mode: lax
          files: ["**/internal/state/**", "!$test", "!**/*test/*.go"]
          allow:
            - ebb/internal/text/
            - ebb/internal/x/
            - ebb/pdclient
            - ebb/topology$
          deny:
            - pkg: ebb
              desc: the state storage depends only on the libraries
        plan:
          list-mode: lax
          files: ["**/internal/plan/**", "!$test", "!**/*test/*.go"]
          allow:
            - ebb/internal/text/
            - ebb/internal/x/
            - ebb/pdclient/cluster
            - ebb/internal/analysis/
            - ebb/internal/state$
            - ebb/internal/plan/
            - ebb/operators
          deny:
            - pkg: ebb
              desc: plans reach PD and the hosts through interfaces
        host:
          list-mode: lax
          files: ["**/internal/host/**", "!$test", "!**/*test/*.go"]
          allow:
            - ebb/internal/text/
            - ebb/internal/x/
            - ebb/pdclient/cluster
            - ebb/internal/analysis/
            - ebb/internal/state$
            - ebb/internal/plan/
            - ebb/operators
            - ebb/internal/host
            - ebb/sshexec
            - ebb/topology$
          deny:
            - pkg: ebb
              desc: the code for hosts reaches PD through interfaces
        migration:
          list-mode: lax
          files: ["**/internal/migration/**", "!$test", "!**/*test/*.go"]
          allow:
            - ebb/internal/text/
            - ebb/internal/x/
            - ebb/pdclient/cluster
            - ebb/internal/analysis/
            - ebb/internal/state$
            - ebb/internal/plan/
            - ebb/operators
            - ebb/internal/migration/
          deny:
            - pkg: ebb
              desc: the limits reach PD through an interface
        failure:
          list-mode: lax
          files: ["**/internal/failure/**", "!$test"]
          deny:
            - {pkg: ebb/internal/session, desc: it is not below this family}
            - {pkg: ebb/internal/engine, desc: it is not below this family}
            - {pkg: ebb/internal/observe, desc: it is not below this family}
            - {pkg: ebb/internal/operation, desc: it is not below this family}
            - {pkg: ebb/internal/pd/, desc: it is not below this family}
        session:
          list-mode: lax
          files: ["**/internal/session/**", "!$test"]
          deny:
            - {pkg: ebb/internal/engine, desc: it is not below this family}
            - {pkg: ebb/internal/observe, desc: it is not below this family}
            - {pkg: ebb/internal/operation, desc: it is not below this family}
            - {pkg: ebb/internal/pd/, desc: it is not below this family}
        engine:
          list-mode: lax
          files: ["**/internal/engine/**", "!$test"]
          deny:
            - {pkg: ebb/internal/observe, desc: it is not below this family}
            - {pkg: ebb/internal/operation, desc: it is not below this family}
            - {pkg: ebb/internal/pd/, desc: it is not below this family}
        observe:
          list-mode: lax
          files: ["**/internal/observe/**", "!$test"]
          deny:
            - {pkg: ebb/internal/operation, desc: it is not below this family}
            - {pkg: ebb/internal/pd/, desc: it is not below this family}
        operation:
          list-mode: lax
          files: ["**/internal/operation/**", "!$test"]
          deny:
            - {pkg: ebb/internal/pd/, desc: the engine calls a backup through an interface}
        pd:
          list-mode: lax
          files: ["**/internal/pd/**", "!$test"]
          deny:
            - {pkg: ebb/internal/operation, desc: it is not below this family}
        diagnosis:
          list-mode: lax
          files:
            - "**/internal/host/**"
            - "**/internal/session/**"
            - "**/internal/plan/**"
            - "**/internal/pd/**"
            - "**/internal/migration/limits/**"
            - "**/internal/observe/probe/**"
            - "**/internal/operation/prune/**"
            - "!$test"
          deny:
            - pkg: ebb/internal/analysis/diagnose
              desc: it is for code that diagnoses or shows a diagnosis; see liveness and movement
        no-io:
          list-mode: lax
          files:
            - "**/pdclient/cluster/*.go"
            - "**/topology/*.go"
            - "**/operators/*.go"
            - "**/internal/analysis/**"
            - "**/internal/plan/**"
            - "**/internal/migration/progress/*.go"
            - "**/internal/migration/tune/*.go"
            - "**/internal/host/*.go"
            - "!$test"
          deny:
            - pkg: os$
              desc: a decision that reads files cannot be tested as a value
            - pkg: net/http
              desc: a decision must not depend on the network
        no-testing:
          list-mode: lax
          files: ["$all", "!$test", "!**/*test/*.go"]
          deny:
            - pkg: ebb/internal/testing
              desc: this family is for tests
        no-terminal:
          list-mode: lax
          files: ["$all", "!$test", "!**/cmd/**", "!**/internal/cli/{ui,tiupflag}/**", "!**/{advicetest,commandtest}/**", "!**/playground/**", "!**/kube/**"]
          deny:
            - pkg: ebb/cmd
              desc: the command line depends on the engine, not the reverse
            - pkg: ebb/internal/cli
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
      - path: _test\.go|^cmd/clitest/
        linters: [funlen, errcheck, noctx, bodyclose, forbidigo]
      - path: _test\.go
        linters: [revive]
        text: "^(exported|unused-parameter)"
      # The places that own the process.
      - path: ^(internal/cli/ui|internal/testing/(quick|testreport)|cmd/ebb|cmd/gen-man|examples)/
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
