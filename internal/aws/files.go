package aws

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"

	"jetway/internal/pemfile"
	"jetway/internal/text"
)

const profilesSizeMax = 16 << 20

// profileFiles returns the paths of the config file and the credentials file.
func profileFiles() [2]string {
	return [2]string{cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
		cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename())}
}

// Check returns what is wrong with the files of AWS that this process would use. It sends no request and runs no
// program, and its errors have no secrets. A machine without any profiles is no error, because it can be one that
// only checks the configuration.
func (c *Config) Check(ctx context.Context) (problems []error) {
	var paths [2][]string // for the SDK, only nil means its default
	for i, path := range profileFiles() {
		paths[i] = []string{}
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 { // a pipe could block
			paths[i] = []string{path}
			if err := checkProfiles(path); err != nil {
				problems = append(problems, err)
			}
		}
	}
	named := cmp.Or(c.Profile, os.Getenv("AWS_PROFILE"), os.Getenv("AWS_DEFAULT_PROFILE"))
	profile, err := config.LoadSharedConfigProfile(ctx, cmp.Or(named, "default"),
		func(o *config.LoadSharedConfigOptions) { o.ConfigFiles, o.CredentialsFiles = paths[0], paths[1] })
	_, isMissing := errors.AsType[config.SharedConfigProfileNotExistError](err)
	if err != nil && (!isMissing || named != "" && len(paths[0])+len(paths[1]) > 0) {
		cause := strings.Join(strings.Fields(err.Error()), " ")
		problems = append(problems, fmt.Errorf("cannot use the profile in %q: %s", profileFiles(), cause))
	}
	if path := cmp.Or(os.Getenv("AWS_CA_BUNDLE"), profile.CustomCABundle); path != "" {
		if _, _, err := pemfile.ReadAuthorities(path); err != nil {
			problems = append(problems, err)
		}
	}
	return problems
}

// checkProfiles returns an error for what the SDK skips without a word, so that it would use other credentials: a byte
// order mark, UTF-16, an old line end, text above the first profile, and a key without a value.
func checkProfiles(path string) error {
	saved, err := text.ReadSaved(path, profilesSizeMax)
	if err != nil {
		return err
	}
	const skipped = `\x{feff}|\x00|\r[^\n]|\A(?:\s|[#;].*\n)*[^\s#;[]|(?m:^aws_\w*access_key\w*[ \t]*=[ \t\r]*$)`
	if at := regexp.MustCompile(skipped).FindStringIndex(saved); at != nil {
		line := 1 + strings.Count(saved[:at[1]-1], "\n")
		return fmt.Errorf("%q has no profile or setting in line %d, or is not UTF-8 without a byte order mark",
			path, line)
	}
	return nil
}
