package migrate

import (
	"encoding/json"
	"runtime"
	"sync"
	"time"

	"jetway/app/certificate"
)

// certificateFiles matches a file for each host, and one for the account. The time of a file is that of its last
// change.
const certificateFiles = "certificates/*.json"

// savedHost has the fields of such a file that the store keeps apart. The others are the same there.
type savedHost struct {
	Host   string // empty: the file is the account
	Issued *certificate.Imported
}

func (f *Folder) importCertificates() {
	names := make(chan string)
	var readers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) { // there can be thousands, and clients wait
		readers.Go(func() {
			for name := range names {
				f.readWith(name, f.importCertificate)
			}
		})
	}
	for _, name := range f.find(certificateFiles) {
		names <- name
	}
	close(names)
	readers.Wait()
}

func (f *Folder) importCertificate(text []byte, written time.Time) error {
	var v savedHost
	if err := json.Unmarshal(text, &v); err != nil {
		return err
	}
	if v.Host == "" {
		return f.Certificates.ImportAccount(text)
	}
	return f.Certificates.ImportHost(text, v.Issued, written)
}
