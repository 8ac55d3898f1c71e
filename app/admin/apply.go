package admin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"unicode/utf8"

	"jetway/app/order"
)

// ConfigTransaction changes the configuration of several load balancers together: first
// all prepare it, then all commit it, or all abort. Functions may be nil.
type ConfigTransaction struct {
	// Prepare checks a configuration file without using it, and keeps it for a
	// minute.
	Prepare func(ConfigFile) (PreparedConfig, error)
	// Commit replaces the configuration file with the prepared one and loads it.
	// It replaces the tenants file as well, if Prepare received one.
	// If it returns an error, nothing has changed.
	Commit func(ApplyStepRequest) (PreparedConfig, error)
	// Rollback undoes a Commit, or removes the prepared file.
	Rollback func(id string) error
}

// ErrNotPrepared means that there is no prepared configuration with this ID, or
// no longer.
var ErrNotPrepared = errors.New("there is no prepared configuration with this id; prepare it again")

const (
	configSizeMax     = 8 << 20
	configBodySizeMax = configSizeMax + bodySizeMax // with the overhead of JSON

	// TenantsFileSizeMax is the largest tenants file that a request can contain.
	TenantsFileSizeMax = 32 << 20
)

// ConfigFile is a complete configuration file.
type ConfigFile struct {
	Text string `json:"text"`
	// TenantsText is the content of the tenants file. It replaces the one in use.
	// If it is empty, that file does not change.
	TenantsText string `json:"tenants,omitempty"`
	// KeysText is the same for the file with the hashes of API keys.
	KeysText string `json:"keys,omitempty"`
	// These replace Text and TenantsText for a file that is not UTF-8, which JSON would damage.
	Bytes        []byte `json:"text_base64,omitempty"`
	TenantsBytes []byte `json:"tenants_base64,omitempty"`
}

// NewConfigFile returns the request for files with these bytes.
func NewConfigFile(config, tenants string) ConfigFile {
	f := ConfigFile{Text: config, TenantsText: tenants}
	if !utf8.ValidString(config) {
		f.Text, f.Bytes = "", []byte(config)
	}
	if !utf8.ValidString(tenants) {
		f.TenantsText, f.TenantsBytes = "", []byte(tenants)
	}
	return f
}

// PreparedConfig describes a configuration that is ready to commit, or
// committed.
type PreparedConfig struct {
	SchemaVersion  int      `json:"schema_version"`
	ID             string   `json:"id"`
	CurrentVersion string   `json:"before"`  // version in use, as peers compare it
	NewVersion     string   `json:"version"` // version of the file
	Changed        bool     `json:"changed"` // the file differs from the current one
	CurrentEpoch   uint64   `json:"epoch"`   // of the version in use; a greater one is newer
	Warnings       []string `json:"warnings"`
	// Applied is the parameter after for config/decide.
	Applied int64 `json:"applied"`
	// Drops has the commands whose changes of the tenants file or the keys file would be lost.
	Drops []string `json:"drops,omitempty"`
	// Opens has the renames by which tenants would lose a guard or their place.
	Opens []string `json:"opens,omitempty"`
	// OtherFiles has the begin of the SHA-256 of the files with pages, responses, users or the keys of an issuer,
	// by name. No request replaces these.
	OtherFiles map[string]string `json:"other_files,omitempty"`
}

// ApplyStepRequest identifies a prepared configuration.
type ApplyStepRequest struct {
	ID string `json:"id"`
	// Epoch is the epoch of the new version, the same on all load balancers. It is
	// a time in milliseconds since 1970; 0: the time of the commit.
	Epoch uint64 `json:"epoch,omitempty"`
	// OthersFollow keeps the notes of commands that have edited the files, until the commit is repeated without it.
	OthersFollow bool `json:"others_follow,omitempty"`
}

// OKResponse is the response if there is no other data.
type OKResponse struct {
	SchemaVersion int  `json:"schema_version"`
	OK            bool `json:"ok"`
}

// applyOps returns the routes that change the configuration file.
func (s *Server) applyOps() []*order.Op {
	return []*order.Op{
		order.Post("/config/prepare", "check a configuration file and keep it for a minute; 422 if it is invalid",
			s.prepareConfig).Does(order.LocalChange).WithBodyMax(configBodySizeMax + 3*TenantsFileSizeMax),
		order.Post("/config/commit", "replace the configuration file with a prepared one and load it",
			s.commitConfig).Does(order.LocalChange),
		order.Post("/config/rollback", "undo a commit of the last ten minutes, or remove a prepared file",
			s.rollbackConfig).Does(order.LocalChange),
	}
}

func (s *Server) prepareConfig(_ *order.Call, in *ConfigFile) (*PreparedConfig, error) {
	in.Text, in.TenantsText = cmp.Or(in.Text, string(in.Bytes)), cmp.Or(in.TenantsText, string(in.TenantsBytes))
	if len(in.Text) > configSizeMax || max(len(in.TenantsText), len(in.KeysText)) > TenantsFileSizeMax {
		return nil, refusal(http.StatusRequestEntityTooLarge,
			fmt.Errorf("a file is too large; expected at most %d MiB "+
				"of configuration, and %d MiB each of tenants and keys", configSizeMax>>20, TenantsFileSizeMax>>20))
	}
	p, err := s.deps.ConfigTransaction.Prepare(*in)
	p.Warnings = nonNil(p.Warnings)
	return &p, err
}

func (s *Server) commitConfig(_ *order.Call, in *ApplyStepRequest) (*PreparedConfig, error) {
	p, err := s.deps.ConfigTransaction.Commit(*in)
	p.Warnings = nonNil(p.Warnings)
	return &p, conflictIfNotPrepared(err)
}

func (s *Server) rollbackConfig(_ *order.Call, in *ApplyStepRequest) (*OKResponse, error) {
	return &OKResponse{OK: true}, conflictIfNotPrepared(s.deps.ConfigTransaction.Rollback(in.ID))
}

func conflictIfNotPrepared(err error) error {
	if errors.Is(err, ErrNotPrepared) {
		return refusal(http.StatusConflict, err)
	}
	return err
}
