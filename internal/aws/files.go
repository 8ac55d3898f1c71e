package aws

import (
	"bytes"
	"cmp"
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"

	"jetway/internal/pemfile"
	"jetway/internal/text"
)

// The SDK reads only UTF-8 without a byte order mark, and skips other lines without a word. This file gives it the text
// of each file instead.

const profilesSizeMax = 16 << 20

// profileFiles returns the paths of the config file and the credentials file.
func profileFiles() [2]string {
	return [2]string{cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
		cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename())}
}

// isPipe reports whether reading a file can block, or take its content away.
func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && path != os.DevNull && info.Mode()&(fs.ModeNamedPipe|fs.ModeDevice) != 0
}

// forSDK returns a path at which the SDK can read the text of a file once, until done is called. The SDK takes only
// paths, and a pipe keeps the secrets off the disk.
func forSDK(path string) (readable string, done func()) {
	if isPipe(path) {
		return path, func() {}
	}
	saved, err := text.ReadSaved(path, profilesSizeMax)
	normal, wrong := text.Normalize([]byte(saved))
	if err != nil || wrong != nil || string(normal) == strings.ReplaceAll(saved, "\r\n", "\n") {
		return path, func() {} // Check reports the errors
	}
	r, w, err := os.Pipe()
	if err != nil {
		return path, func() {}
	}
	go func() {
		w.Write(normal) // it fails only after done
		w.Close()
	}()
	return fmt.Sprintf("/dev/fd/%d", r.Fd()), func() { r.Close() }
}

// withProfileFiles calls read with the config file and the credentials file for the SDK.
func withProfileFiles[T any](read func(configs, credentials []string) (T, error)) (T, error) {
	paths := profileFiles()
	configs, closeConfigs := forSDK(paths[0])
	defer closeConfigs()
	credentials, closeCredentials := forSDK(paths[1])
	defer closeCredentials()
	return read([]string{configs}, []string{credentials})
}

// namedProfile returns the profile that the configuration or the environment asks for; empty: none.
func (c *Config) namedProfile() string { return cmp.Or(c.Profile, os.Getenv("AWS_PROFILE")) }

func (c *Config) profileInUse() string {
	return cmp.Or(c.namedProfile(), os.Getenv("AWS_DEFAULT_PROFILE"), "default")
}

// readProfile returns the profile in use, or an empty one if it is in a pipe.
func (c *Config) readProfile(ctx context.Context) (config.SharedConfig, error) {
	if paths := profileFiles(); isPipe(paths[0]) || isPipe(paths[1]) {
		return config.SharedConfig{}, nil
	}
	return withProfileFiles(func(configs, credentials []string) (config.SharedConfig, error) {
		return config.LoadSharedConfigProfile(ctx, c.profileInUse(), func(o *config.LoadSharedConfigOptions) { o.ConfigFiles, o.CredentialsFiles = configs, credentials })
	})
}

func caBundleOf(profile *config.SharedConfig) string {
	return cmp.Or(os.Getenv("AWS_CA_BUNDLE"), profile.CustomCABundle)
}

// withCABundle returns the option for the authorities that the environment or the profile names.
func (c *Config) withCABundle(ctx context.Context) config.LoadOptionsFunc {
	profile, _ := c.readProfile(ctx) // the SDK meets the same errors
	content, _ := text.Read(caBundleOf(&profile), text.SmallFile)
	blocks, _ := pemfile.Parse(content)
	if len(blocks) == 0 {
		return config.WithCustomCABundle(nil)
	}
	var bundle bytes.Buffer
	for _, b := range blocks {
		bundle.Write(pem.EncodeToMemory(&pem.Block{Type: b.Kind, Bytes: b.DER}))
	}
	return config.WithCustomCABundle(&bundle)
}

// tokenFile is the path of a file with a token. Its issuer replaces it, so it is read for each use.
type tokenFile string

const containerTokenVariable = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"

// GetIdentityToken implements stscreds.IdentityTokenRetriever.
func (f tokenFile) GetIdentityToken() ([]byte, error) {
	content, err := text.Read(string(f), text.SmallFile)
	return bytes.TrimSpace(content), err
}

// GetToken implements endpointcreds.AuthTokenProvider.
func (f tokenFile) GetToken() (string, error) {
	token, err := f.GetIdentityToken()
	return string(token), err
}

// Check returns what is wrong with the files of AWS that this process would use. It sends no request and runs no
// program, and its errors have no secrets. A machine without any profiles is no error, because it can be one that
// only checks the configuration.
func (c *Config) Check(ctx context.Context) (problems []error) {
	add := func(err error) {
		if err != nil {
			problems = append(problems, err)
		}
	}
	hasProfiles := false
	for _, path := range profileFiles() {
		if info, err := os.Stat(path); err == nil && !isPipe(path) && info.Size() > 0 {
			hasProfiles = true
			add(checkProfiles(path, c.profileInUse()))
		}
	}
	profile, err := c.readProfile(ctx)
	if _, isMissing := errors.AsType[config.SharedConfigProfileNotExistError](err); isMissing && hasProfiles && c.namedProfile() != "" {
		add(fmt.Errorf("neither %q nor %q has the profile %q", profileFiles()[0], profileFiles()[1], c.namedProfile()))
	} else if err != nil && !isMissing {
		add(fmt.Errorf("cannot use the profile in %q and %q: %s", profileFiles()[0], profileFiles()[1], strings.Join(strings.Fields(err.Error()), " ")))
	}
	if path := caBundleOf(&profile); path != "" && !isPipe(path) {
		_, _, err := pemfile.ReadAuthorities(path)
		add(err)
	}
	if c.AccessKey != "" {
		return problems
	}
	add(checkToken(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE")))
	add(checkToken(os.Getenv(containerTokenVariable)))
	for p := &profile; p != nil; p = p.Source {
		add(checkToken(p.WebIdentityTokenFile))
	}
	return problems
}

func checkProfiles(path, inUse string) error {
	content, err := text.Read(path, profilesSizeMax)
	if err != nil {
		return err
	}
	if first := regexp.MustCompile(`(?m)^[ \t]*[^\s#;]`).FindIndex(content); first != nil && content[first[1]-1] != '[' {
		return fmt.Errorf("%q has text in line %d that belongs to no profile, such as [default]", path, 1+bytes.Count(content[:first[0]], []byte("\n")))
	}
	emptyKey, err := regexp.Compile(`(?m)^\[(?:profile )?` + regexp.QuoteMeta(inUse) + `\][^[]*?^(aws_access_key_id|aws_secret_access_key)[ \t]*=[ \t]*$`)
	if err == nil && emptyKey.Match(content) {
		return fmt.Errorf("%q has no value for %s of the profile %q", path, emptyKey.FindSubmatch(content)[1], inUse)
	}
	return nil
}

func checkToken(path string) error {
	if path == "" || isPipe(path) {
		return nil
	}
	token, err := tokenFile(path).GetToken()
	if err == nil && (token == "" || strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r > '~' })) {
		return fmt.Errorf("%q does not have one token in one line", path)
	}
	return err
}
