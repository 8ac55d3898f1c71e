package wso2

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"jetway/internal/text"
)

// Server is what the other files of a WSO2 server say. The original is such a server,
// and so are its members.
type Server struct {
	File      string // its axis2.xml, for messages
	Listeners []Listener
	Domain    string
	SubDomain string // empty: the default
	Host      string // empty: not known
	Offset    uint16 // is in the ports of Listeners, but not in those of Mappings
	Mappings  []PortMapping
	Database  *Database // of the tenants; nil: not known
}

// Listener is a port for HTTP or HTTPS.
type Listener struct {
	Name  string // http, https, or another name that begins so
	Port  uint16
	HTTPS bool
}

// PortMapping says that requests to a port of the original went to a port of the
// member.
type PortMapping struct{ Public, Member uint16 }

// Database is where the table UM_TENANT is.
type Database struct{ URL, User string }

// The files, as far as they matter here.
type (
	axis2 struct {
		Receivers []struct {
			Name       string      `xml:"name,attr"`
			Parameters []parameter `xml:"parameter"`
		} `xml:"transportReceiver"`
		Clustering []parameter `xml:"clustering>parameter"`
	}
	parameter struct {
		Name       string `xml:"name,attr"`
		Value      string `xml:",chardata"`
		Properties []struct {
			Name  string `xml:"name,attr"`
			Value string `xml:"value,attr"`
		} `xml:"property"`
	}
	carbon struct {
		Offset uint16 `xml:"Ports>Offset"`
	}
	catalina struct {
		Connectors []struct {
			Port   uint16 `xml:"port,attr"`
			Scheme string `xml:"scheme,attr"`
		} `xml:"Service>Connector"`
	}
	userManager struct {
		Properties []parameter `xml:"Realm>Configuration>Property"`
	}
	dataSources struct {
		Sources []struct {
			Name string `xml:"jndiConfig>name"`
			URL  string `xml:"definition>configuration>url"`
			User string `xml:"definition>configuration>username"`
		} `xml:"datasources>datasource"`
	}
)

// ReadServer reads the files of a server from its folder, or from its folder
// repository/conf. Only axis2.xml is required.
func ReadServer(folder string) (*Server, error) {
	var a axis2
	file, err := readXML(folder, "axis2/axis2.xml", &a)
	if err != nil {
		return nil, err
	}
	if file == "" {
		return nil, fmt.Errorf("cannot find axis2.xml of a WSO2 server in %q: %w", folder, fs.ErrNotExist)
	}
	s, tomcat := &Server{File: file}, catalina{}
	ports, users, sources := carbon{}, userManager{}, dataSources{}
	for name, to := range map[string]any{"carbon.xml": &ports, "tomcat/catalina-server.xml": &tomcat, "user-mgt.xml": &users, "datasources/master-datasources.xml": &sources} {
		if _, err := readXML(folder, name, to); err != nil {
			return nil, err
		}
	}
	s.Offset = ports.Offset
	for _, r := range a.Receivers {
		if !strings.HasPrefix(r.Name, "http") {
			continue
		}
		l := Listener{r.Name, 9763, strings.HasPrefix(r.Name, "https")}
		if l.HTTPS {
			l.Port = 9443
		}
		for _, t := range tomcat.Connectors {
			if (t.Scheme == "https") == l.HTTPS {
				l.Port = t.Port
			}
		}
		if n, err := strconv.ParseUint(find(r.Parameters, "port"), 10, 16); err == nil {
			l.Port = uint16(n)
		}
		l.Port += ports.Offset
		s.Listeners = append(s.Listeners, l)
	}
	s.Domain, s.Host = find(a.Clustering, "domain"), find(a.Clustering, "localMemberHost")
	if ip, err := netip.ParseAddr(s.Host); err == nil && (ip.IsLoopback() || ip.IsUnspecified()) || strings.Contains(s.Host, "$") || s.Host == "localhost" {
		s.Host = "" // it is only for the cluster of the members
	}
	if err := s.readProperties(a.Clustering); err != nil {
		return nil, err
	}
	for _, name := range []string{s.Domain, s.SubDomain, s.Host} {
		if name != "" && !isPlain(name) {
			return nil, fmt.Errorf("cannot use %q: clustering has the name %q; expected letters, digits, dots, hyphens and underscores", file, name)
		}
	}
	source := find(users.Properties, "dataSource")
	if source == "" {
		source = "jdbc/WSO2CarbonDB"
	}
	for _, d := range sources.Sources {
		if d.Name == source {
			s.Database = &Database{strings.TrimSpace(d.URL), strings.TrimSpace(d.User)}
		}
	}
	return s, nil
}

// readProperties reads what a member announced to the original.
func (s *Server) readProperties(clustering []parameter) error {
	for _, p := range clustering {
		for _, property := range p.Properties {
			public, isMapping := strings.CutPrefix(property.Name, "port.mapping.")
			switch {
			case property.Name == "subDomain" && property.Value != "__$default":
				s.SubDomain = property.Value
			case property.Name == "remoteHost":
				s.Host = property.Value
			case isMapping:
				from, err1 := strconv.ParseUint(public, 10, 16)
				to, err2 := strconv.ParseUint(strings.TrimSpace(property.Value), 10, 16)
				if err1 != nil || err2 != nil {
					return fmt.Errorf("%s: %s is %q; expected two port numbers, such as port.mapping.8281 and 9768", s.File, property.Name, property.Value)
				}
				s.Mappings = append(s.Mappings, PortMapping{uint16(from), uint16(to)})
			}
		}
	}
	return nil
}

// find returns the value of a parameter, "" if it is not there.
func find(all []parameter, name string) string {
	if i := slices.IndexFunc(all, func(p parameter) bool { return p.Name == name }); i >= 0 {
		return strings.TrimSpace(all[i].Value)
	}
	return ""
}

// readXML reads a file of a server. It returns the name of the file, "" if there is none.
func readXML(folder, name string, to any) (string, error) {
	for _, path := range []string{filepath.Join(folder, "repository/conf", name), filepath.Join(folder, name), filepath.Join(folder, filepath.Base(name))} {
		data, err := ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && len(data) > fileSizeMax {
			err = fmt.Errorf("it is larger than %d KiB", fileSizeMax>>10)
		}
		if err == nil {
			data, err = text.Normalize(data)
		}
		if err == nil {
			err = decoder(data).Decode(to)
		}
		if errors.Is(err, io.EOF) {
			err = errors.New("it is empty, or has no XML element; copy it from the server again")
		}
		if err != nil {
			return path, fmt.Errorf("cannot read %q: %w", path, err)
		}
		return path, nil
	}
	return "", nil
}

// ReadFile reads a file up to the size that Convert accepts, and one more byte.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, fileSizeMax+1))
}

// decoder returns a decoder for UTF-8 and ISO 8859-1, which most of these files name.
func decoder(data []byte) *xml.Decoder {
	if !utf8.Valid(data) {
		latin := make([]rune, len(data))
		for i, b := range data {
			latin[i] = rune(b)
		}
		data = []byte(string(latin))
	}
	d := xml.NewDecoder(bytes.NewReader(data))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	return d
}
