package tenant

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"jetway/internal/problem"
	"jetway/internal/text"
	"jetway/internal/value"
)

// This file reads and writes the settings of a tenant as text.

const (
	// settingsSizeMax is the longest text of settings, and networksMax the most networks in it.
	settingsSizeMax = 16 << 10
	networksMax     = 256
)

// settingKey is the index of a key in settingNames.
type settingKey uint8

const (
	keyBody settingKey = iota
	keyInFlight
	keyRate
	keyBurst
	keyWeight
	keyGuaranteed
	keyDaily     // the first key of this quota
	keyMonthly   = keyDaily + quotaKeys
	keyMinute    = keyMonthly + quotaKeys // it has only the last two
	keyAllowFrom = keyMinute + quotaKeys - quotaAmounts
	keyDryRun    = keyAllowFrom + 1
	keyCount     = keyDryRun + 1
)

// The keys of a quota, counted from its first one.
const (
	quotaRequests settingKey = iota
	quotaBytes
	quotaMemberTime
	quotaAmounts
	quotaService
	quotaKeys
)

func settingNames() [keyCount]string {
	return [...]string{"body", "tenant_in_flight", "tenant_rate", "tenant_burst", "weight", "guaranteed",
		"daily_quota.requests", "daily_quota.bytes", "daily_quota.member_time", "daily_quota.amounts", "daily_quota.service",
		"monthly_quota.requests", "monthly_quota.bytes", "monthly_quota.member_time", "monthly_quota.amounts", "monthly_quota.service",
		"minute_quota.amounts", "minute_quota.service", "allow_from", "allow_from_dry_run"}
}

// quotaOf returns the quota of a key from keyDaily to before keyAllowFrom, and which of its keys it is. For a minute, the first result is empty.
func (p *Plan) quotaOf(k settingKey) (*Quota, *AmountQuota, settingKey) {
	switch {
	case k < keyMonthly:
		return &p.Daily, &p.Daily.AmountQuota, k - keyDaily
	case k < keyMinute:
		return &p.Monthly, &p.Monthly.AmountQuota, k - keyMonthly
	}
	return new(Quota), &p.Minute, k - keyMinute + quotaAmounts
}

// set parses the value of a key, with the limits that it has in the configuration.
func (p *Plan) set(k settingKey, s string) (err error) {
	switch k {
	case keyBody:
		p.Body, err = value.LimitedSize(s)
	case keyInFlight:
		p.InFlight, err = value.Number(0, 1<<30)(s)
	case keyRate:
		p.Rate, err = value.Rate(s)
	case keyBurst:
		p.Burst, err = value.Number(0, 1e6)(s)
	case keyWeight:
		p.Weight, err = value.Number(1, 1000)(s)
	case keyGuaranteed:
		p.Guaranteed, err = value.Number(0, 1e5)(s)
	case keyAllowFrom:
		p.AllowFrom, err = parseNetworks(s)
	case keyDryRun:
		p.AllowFromDryRun, err = value.Bool(s)
	default:
		err = p.setQuota(k, s)
	}
	return err
}

func (p *Plan) setQuota(k settingKey, s string) (err error) {
	q, a, k := p.quotaOf(k)
	switch k {
	case quotaRequests:
		q.Requests, err = value.Number(0, 1e12)(s)
	case quotaBytes:
		q.Bytes, err = value.LimitedSize(s)
	case quotaMemberTime:
		q.MemberTime, err = value.LimitedDuration(s)
	case quotaAmounts:
		a.Amounts, err = parseLimits(s)
	case quotaService:
		if a.Service = strings.Clone(s); s == "*" {
			a.Service = ""
		} else if len(s) > 300 || strings.Trim(strings.ToLower(s), "abcdefghijklmnopqrstuvwxyz0123456789._:[]-") != "" {
			err = problem.New("", "the name of a service, or * for all")
		}
	}
	return err
}

// get is the opposite of set.
func (p *Plan) get(k settingKey) string {
	switch k {
	case keyBody:
		return value.FormatSize(p.Body)
	case keyInFlight:
		return strconv.Itoa(p.InFlight)
	case keyRate:
		return formatRate(p.Rate)
	case keyBurst:
		return strconv.Itoa(p.Burst)
	case keyWeight:
		return strconv.Itoa(p.Weight)
	case keyGuaranteed:
		return strconv.Itoa(p.Guaranteed)
	case keyDryRun:
		return strconv.FormatBool(p.AllowFromDryRun)
	case keyAllowFrom:
		list := make([]string, len(p.AllowFrom))
		for i, n := range p.AllowFrom {
			list[i] = value.FormatNetwork(n)
		}
		return strings.Join(list, ",")
	}
	q, a, k := p.quotaOf(k)
	amounts := maps.Collect(a.ofPlan.All())
	maps.Insert(amounts, a.Amounts.All())
	return [...]string{strconv.Itoa(q.Requests), value.FormatSize(q.Bytes), value.FormatDuration(q.MemberTime), string(NewAmounts(amounts)), cmp.Or(a.Service, "*")}[k]
}

// parseNetworks returns at least one network: a list that only seems to have some must not allow all clients.
func parseNetworks(s string) ([]netip.Prefix, error) {
	words := value.List(s)
	if len(words) == 0 || len(words) > networksMax || value.HasComment(s) {
		return nil, problem.New("", fmt.Sprintf("1 to %d addresses or networks, without comments", networksMax))
	}
	list := make([]netip.Prefix, len(words))
	for i, word := range words {
		var err error
		if list[i], err = value.Network(word); err != nil {
			return nil, problem.New(word, problem.Of(err).Want)
		}
	}
	slices.SortFunc(list, netip.Prefix.Compare)
	return slices.Compact(list), nil
}

// assignment is a key with its value; empty: the tenant has no value of its own.
type assignment struct{ key, value string }

// apply changes o by a text in one of the forms of ParseSettings.
func (o *Own) apply(s string) error {
	list, err := splitAssignments(s)
	if err != nil {
		return err
	}
	return o.assign(list)
}

func splitAssignments(s string) (list []assignment, err error) {
	switch s = strings.TrimSpace(s); {
	case len(s) > settingsSizeMax:
		err = problem.New("the settings are too long", "at most "+value.FormatSize(settingsSizeMax))
	case s == "null", s == "[]": // PHP writes an empty object so
	case strings.HasPrefix(s, "{"):
		list, err = splitJSON(s)
	default:
		list, err = splitWords(s)
	}
	return list, err
}

func (o *Own) assign(list []assignment) error {
	names := settingNames()
	seen := make(map[string]bool, len(list))
	for _, a := range list {
		at := slices.Index(names[:], a.key)
		quota, amount, isAmount := strings.Cut(a.key, ".amounts.")
		if isAmount {
			at = slices.Index(names[:], quota+".amounts")
		}
		switch {
		case at < 0:
			return problem.New(text.Quote(a.key)+" is not a setting of a tenant", meantKey(a.key))
		case seen[a.key]:
			return problem.New(a.key+" is given twice", "each setting once")
		}
		if seen[a.key] = true; isAmount {
			if err := o.setAmount(settingKey(at), amount, a.value); err != nil {
				return problem.New(text.Quote(a.key)+" cannot be "+text.Quote(a.value), problem.Of(err).Want)
			}
			continue
		}
		if o.given &^= 1 << at; a.value == "" {
			continue
		}
		if err := o.values.set(settingKey(at), a.value); err != nil {
			wrong := problem.Of(err)
			if settingKey(at) == keyAllowFrom && wrong.What != "" {
				a.value = wrong.What
			}
			return problem.New(a.key+" cannot be "+text.Quote(a.value), wrong.Want)
		}
		o.given |= 1 << at
	}
	return nil
}

// meantKey returns what was expected in place of an unknown key. In a quota, a word that is like none of its keys is an amount.
func meantKey(key string) string {
	names := settingNames()
	quota, word, _ := strings.Cut(key, ".")
	_, err := ParseAmountName(word)
	if err == nil && slices.Contains(names[:], quota+".amounts") && value.Nearest(word, []string{"requests", "bytes", "member_time", "amounts", "service"}) == "" {
		return quota + ".amounts." + word
	}
	return cmp.Or(value.Nearest(key, names[:]), "one of "+SettingKeys())
}

// setAmount changes the limit of one name, and leaves the others of its key.
func (o *Own) setAmount(k settingKey, name, limit string) (err error) {
	_, q, _ := o.values.quotaOf(k)
	q.Amounts, err = Amounts(o.valueOf(k)).withLimit(name, limit)
	if o.given &^= 1 << k; q.Amounts != "" {
		o.given |= 1 << k
	}
	return err
}

// splitWords splits "a=1 b=2, 3". A value goes on up to the next key.
func splitWords(s string) (list []assignment, err error) {
	var words []string // of the last value
	end := func() {
		if len(list) > 0 {
			list[len(list)-1].value, words = strings.TrimRight(strings.Join(words, " "), ", "), words[:0]
		}
	}
	for word := range strings.FieldsFuncSeq(s, func(r rune) bool { return unicode.IsSpace(r) || r == ';' }) {
		if key, rest, isKey := strings.Cut(word, "="); isKey {
			end()
			list, word = append(list, assignment{key: key}), rest
		} else if len(list) == 0 {
			return nil, problem.New(text.Quote(word)+" is not a setting with a value", "KEY=VALUE, such as tenant_rate=50")
		}
		if word != "" {
			words = append(words, word)
		}
	}
	end()
	return list, nil
}

// splitJSON keeps keys that occur twice, so that assign refuses them.
func splitJSON(s string) ([]assignment, error) {
	d := json.NewDecoder(strings.NewReader(s))
	d.UseNumber()
	var object json.RawMessage
	err := d.Decode(&object)
	if _, end := d.Token(); err != nil || end != io.EOF {
		return nil, problem.New("the settings are no valid JSON", `an object such as {"tenant_rate": 50}`)
	}
	return appendJSON(nil, "", object)
}

// appendJSON appends the fields of a valid object.
func appendJSON(list []assignment, prefix string, object json.RawMessage) ([]assignment, error) {
	d := json.NewDecoder(strings.NewReader(string(object)))
	for d.Token(); d.More(); {
		name, _ := d.Token()
		var raw json.RawMessage
		err := d.Decode(&raw)
		a := assignment{key: fmt.Sprint(prefix, name)}
		var elements []string
		switch isQuota := a.key == "daily_quota" || a.key == "monthly_quota"; {
		case err != nil:
		case (isQuota || a.key == "minute_quota") && string(raw) == "[]":
			continue
		case isQuota && raw[0] == 'n':
			list = new(QuotaSettings).appendTo(list, a.key+".")
			continue
		case a.key == "minute_quota" && raw[0] == 'n':
			list = new(AmountSettings).appendTo(list, a.key+".")
			continue
		case (isQuota || a.key == "minute_quota" || strings.HasSuffix(a.key, "_quota.amounts")) && raw[0] == '{':
			if list, err = appendJSON(list, a.key+".", raw); err == nil {
				continue
			}
		case raw[0] == '[' && json.Unmarshal(raw, &elements) == nil:
			a.value, err = joinList(a.key, elements)
		case json.Unmarshal(raw, &a.value) != nil:
			a.value = string(raw) // a number, or what the key will refuse
		}
		if err != nil {
			return nil, err
		}
		list = append(list, a)
	}
	return list, nil
}

// joinList refuses an empty element, which is probably a network that got lost.
func joinList(key string, elements []string) (string, error) {
	if slices.Contains(elements, "") {
		return "", problem.New(key+" has an empty element", "addresses or networks, such as 10.0.0.0/8")
	}
	return strings.Join(elements, ","), nil
}

// valueOf returns the value of a key; empty: the tenant has none of its own.
func (o *Own) valueOf(k settingKey) string {
	if !o.has(k) {
		return ""
	}
	return o.values.get(k)
}

func (o *Own) format() string {
	var words []string
	for k, name := range settingNames() {
		if v := o.valueOf(settingKey(k)); v != "" {
			words = append(words, name+"="+v)
		}
	}
	return strings.Join(words, " ")
}
