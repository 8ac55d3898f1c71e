package ingress

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// secretData has only what Jetway can use.
type secretData struct {
	Cert  []byte `json:"tls.crt,omitempty"`
	Key   []byte `json:"tls.key,omitempty"`
	CA    []byte `json:"ca.crt,omitempty"`
	CRL   []byte `json:"ca.crl,omitzero"` // nil: it has no such key
	Users []byte `json:"auth,omitempty"`
	// UserMap has a line for each key whose value is the hash of a password. No Secret can have a key with this name.
	UserMap []byte `json:"auth map,omitempty"`
}

func (d *secretData) UnmarshalJSON(text []byte) error {
	var all map[string][]byte
	err := json.Unmarshal(text, &all)
	*d = secretData{all["tls.crt"], all["tls.key"], all["ca.crt"], all["ca.crl"], all["auth"], all["auth map"]}
	if _, ok := all["ca.crl"]; ok && d.CRL == nil {
		d.CRL = []byte{}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		hash := bytes.TrimSpace(all[name])
		if len(hash) < 200 && (bytes.HasPrefix(hash, []byte("$")) || bytes.HasPrefix(hash, []byte("{S"))) && !bytes.ContainsAny(hash, "\r\n") {
			d.UserMap = fmt.Appendf(d.UserMap, "%s:%s\n", name, hash)
		}
	}
	return err
}
