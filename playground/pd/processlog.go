package pd

import (
	"sync"

	"github.com/pingcap/log"
	"github.com/tikv/pd/pkg/schedule/schedulers"
	"github.com/tikv/pd/pkg/versioninfo"
	"go.uber.org/zap"
	"go.uber.org/zap/buffer"
	"go.uber.org/zap/zapcore"
)

const (
	// moduleCommit and moduleDate identify the PD snapshot named in go.mod.
	moduleCommit = "7179657d129b"
	moduleDate   = "2024-04-07 02:22:49"
)

// prepareProcess performs the one-time setup of pd-server's main function. PD keeps its logger, version
// and scheduler registry in package variables, so all Clusters share them.
var prepareProcess = sync.OnceValue(func() error {
	schedulers.Register()
	versioninfo.PDReleaseVersion, versioninfo.PDGitBranch = DefaultVersion, "master"
	versioninfo.PDGitHash, versioninfo.PDBuildTS = moduleCommit, moduleDate
	// PD's etcd clients always log to stderr, and a leader change would print hundreds of lines to the
	// terminal. Only the encoding is configurable, so install an encoder that discards entries.
	log.ZapEncodingName = "mute"

	return zap.RegisterEncoder("mute", func(config zapcore.EncoderConfig) (zapcore.Encoder, error) {
		return muteEncoder{zapcore.NewJSONEncoder(config)}, nil
	})
})

// muteEncoder discards all log entries.
type muteEncoder struct{ zapcore.Encoder }

// Clone is called by zap for every logger derived with fields.
func (e muteEncoder) Clone() zapcore.Encoder { return muteEncoder{e.Encoder.Clone()} }

// EncodeEntry returns an empty buffer.
func (muteEncoder) EncodeEntry(zapcore.Entry, []zapcore.Field) (*buffer.Buffer, error) {
	return buffer.NewPool().Get(), nil
}
