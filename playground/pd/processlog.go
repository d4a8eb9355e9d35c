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

// prepareProcess does what pd-server does once in its main function. PD keeps
// its log, its version and its list of schedulers in package variables, so these
// cannot belong to one Cluster.
var prepareProcess = sync.OnceValue(func() error {
	schedulers.Register()
	versioninfo.PDReleaseVersion, versioninfo.PDGitBranch = DefaultVersion, "master"
	versioninfo.PDGitHash, versioninfo.PDBuildTS = moduleCommit, moduleDate
	// PD builds etcd clients whose log is hard-wired to stderr, where a leader
	// change would print hundreds of lines into the user's terminal. The only
	// thing it lets others choose is the encoding, so the encoder drops them.
	log.ZapEncodingName = "mute"

	return zap.RegisterEncoder("mute", func(config zapcore.EncoderConfig) (zapcore.Encoder, error) {
		return muteEncoder{zapcore.NewJSONEncoder(config)}, nil
	})
})

// muteEncoder leaves nothing to write of any entry.
type muteEncoder struct{ zapcore.Encoder }

// Clone is called by zap for every logger derived with fields.
func (e muteEncoder) Clone() zapcore.Encoder { return muteEncoder{e.Encoder.Clone()} }

// EncodeEntry returns an empty buffer.
func (muteEncoder) EncodeEntry(zapcore.Entry, []zapcore.Field) (*buffer.Buffer, error) {
	return buffer.NewPool().Get(), nil
}
