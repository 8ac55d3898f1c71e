package aws

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"jetway/internal/loop"
	"jetway/internal/zones"
)

const (
	syncPoll, syncMax = 5 * time.Second, 3 * time.Minute
	route53Attempts   = 5
	route53Version    = "/2013-04-01"
)

// Route53 is the API of zones.Route53. The provider of libdns is not used: it can take a private zone for the public one, and fails
// on records that have nothing to do with the change.
type Route53 struct{}

// recordSet has the records of one name and type.
type recordSet struct {
	Name, Type string
	TTL        int64
	Records    []record `xml:"ResourceRecords>ResourceRecord"`
}

type record struct{ Value string }

type changeRequest struct {
	XMLName xml.Name  `xml:"https://route53.amazonaws.com/doc/2013-04-01/ ChangeResourceRecordSetsRequest"`
	Action  string    `xml:"ChangeBatch>Changes>Change>Action"`
	Set     recordSet `xml:"ChangeBatch>Changes>Change>ResourceRecordSet"`
}

type changeState struct {
	ID     string `xml:"ChangeInfo>Id"`
	Status string `xml:"ChangeInfo>Status"`
}

// ChangeText adds or removes a TXT record. After adding, it waits until all servers have it.
func (Route53) ChangeText(ctx context.Context, profile string, t zones.Text, add bool) error {
	c := NewClient(Config{Profile: profile})
	c.anyRegion = partitionOf("").home
	defer c.closeIdle()
	zone, err := c.findZone(ctx, t.Zone+".")
	if err != nil {
		return err
	}
	records := "/hostedzone/" + zone + "/rrset"
	old, err := c.findTexts(ctx, records, t.Name+".")
	if err != nil {
		return err
	}
	own, change := record{strconv.Quote(t.Value)}, changeRequest{Action: "UPSERT", Set: old}
	others := slices.DeleteFunc(slices.Clone(old.Records), func(r record) bool { return r == own })
	switch {
	case add:
		change.Set.Records = append(others, own)
	case len(others) == len(old.Records):
		return nil
	case len(others) == 0:
		change.Action = "DELETE"
	default:
		change.Set.Records = others
	}
	body, _ := xml.Marshal(change) // never fails
	state, err := askRoute53[changeState](ctx, c, "ChangeResourceRecordSets", records, string(body))
	for began, pause := time.Now(), time.Duration(0); err == nil && add && state.Status != "INSYNC"; pause = syncPoll {
		if time.Since(began) > syncMax || !loop.Pause(ctx, pause) {
			return cmp.Or(ctx.Err(), fmt.Errorf("the servers of Route 53 do not have the record after %v", syncMax))
		}
		state, err = askRoute53[changeState](ctx, c, "GetChange", "/change/"+path.Base(state.ID), "")
	}
	return err
}

// findZone returns the ID of the public zone with a name. Only an authority in the same network sees a private one, so that comes last.
func (c *Client) findZone(ctx context.Context, name string) (id string, err error) {
	found, err := askRoute53[struct {
		Zones []struct {
			ID        string `xml:"Id"`
			Name      string
			IsPrivate bool `xml:"Config>PrivateZone"`
		} `xml:"HostedZones>HostedZone"`
	}](ctx, c, "ListHostedZonesByName", "/hostedzonesbyname?maxitems=100&dnsname="+url.QueryEscape(name), "")
	if err != nil {
		return "", err
	}
	for _, z := range found.Zones {
		switch {
		case !strings.EqualFold(z.Name, name):
		case !z.IsPrivate:
			return path.Base(z.ID), nil
		case id == "":
			id = path.Base(z.ID)
		}
	}
	if id == "" {
		return "", errors.New("the account has no hosted zone with this name")
	}
	return id, nil
}

// findTexts returns the TXT records of a name, which can have none. records is the path for those of its zone.
func (c *Client) findTexts(ctx context.Context, records, name string) (recordSet, error) {
	found, err := askRoute53[struct {
		Sets []recordSet `xml:"ResourceRecordSets>ResourceRecordSet"`
	}](ctx, c, "ListResourceRecordSets", records+"?maxitems=1&type=TXT&name="+url.QueryEscape(name), "")
	if sets := found.Sets; len(sets) > 0 && strings.EqualFold(sets[0].Name, name) && sets[0].Type == "TXT" { // otherwise it is the next one
		return sets[0], err
	}
	return recordSet{Name: name, Type: "TXT", TTL: int64(zones.TextTTL.Seconds())}, err
}

// askRoute53 tries again after a temporary refusal, because an account gets only a few requests in a second, and if there is no
// response. A change can be repeated: it names all records that are to remain, or all that are to go.
func askRoute53[Result any](ctx context.Context, c *Client, action, path, body string) (result Result, err error) {
	r, backoff := request{"route53", action, route53Version + path, body, "application/xml"}, loop.Backoff{First: time.Second, Max: 20 * time.Second}
	response, err := c.send(ctx, r)
	for attempt := 1; attempt < route53Attempts && (IsTemporary(err) || errors.As(err, new(noResponse))) && loop.Pause(ctx, backoff.Next()); attempt++ {
		response, err = c.send(ctx, r)
	}
	if err == nil {
		err = parse(response, r.service, &result)
	}
	return result, err
}

// closeIdle ends the connections of a Client that is no longer used.
func (c *Client) closeIdle() {
	if c.setup != nil {
		c.setup.http.CloseIdleConnections()
	}
}
