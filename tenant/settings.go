package tenant

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"jetway/internal/value"
)

// Settings are what one tenant has in place of its plan and its service, in the form of the admin API. The keys are
// those of a Plan. What is missing comes from the plan.
type Settings struct {
	Body            string          `json:"body,omitempty"` // a size
	InFlight        *int            `json:"tenant_in_flight,omitempty"`
	Rate            *float64        `json:"tenant_rate,omitempty"`
	Burst           *int            `json:"tenant_burst,omitempty"`
	Weight          *int            `json:"weight,omitempty"`
	Guaranteed      *int            `json:"guaranteed,omitempty"`
	Daily           *QuotaSettings  `json:"daily_quota,omitempty"`
	Monthly         *QuotaSettings  `json:"monthly_quota,omitempty"`
	Minute          *AmountSettings `json:"minute_quota,omitempty"`
	AllowFrom       []string        `json:"allow_from,omitempty"` // addresses and networks
	AllowFromDryRun *bool           `json:"allow_from_dry_run,omitempty"`
}

// QuotaSettings are a Quota in Settings.
type QuotaSettings struct {
	Requests   *int   `json:"requests,omitempty"`
	Bytes      string `json:"bytes,omitempty"`       // a size
	MemberTime string `json:"member_time,omitempty"` // a duration
	AmountSettings
}

// AmountSettings are an AmountQuota in Settings.
type AmountSettings struct {
	Amounts map[string]int64 `json:"amounts,omitempty"` // limits by name; 0: none
	Service string           `json:"service,omitempty"` // "*": all
}

// AmountQuotas returns the quotas that the settings have, by key.
func (s *Settings) AmountQuotas() map[string]*AmountSettings {
	all := map[string]*AmountSettings{}
	if s.Daily != nil {
		all["daily_quota"] = &s.Daily.AmountSettings
	}
	if s.Monthly != nil {
		all["monthly_quota"] = &s.Monthly.AmountSettings
	}
	if s.Minute != nil {
		all["minute_quota"] = s.Minute
	}
	return all
}

// ParseSettings reads settings such as "tenant_rate=50 daily_quota.requests=1000 allow_from=10.0.0.0/8,192.0.2.7", or
// the same as a JSON object. An empty text has none. The error names the key.
func ParseSettings(text string) (Settings, error) {
	o, err := parseOwn(text)
	return o.Settings(), err
}

// ChangeSettings returns the Text of settings after changes, which have the same form. A key without a value is removed.
func ChangeSettings(text, changes string) (string, error) {
	var o Own
	if err := o.apply(text); err != nil {
		return "", err
	}
	if err := o.apply(changes); err != nil {
		return "", err
	}
	return o.format(), nil
}

// CheckSingle refuses changes of which one has several settings, or would replace the value of another.
func CheckSingle(changes []string) error {
	isSet := map[string]bool{}
	for _, change := range changes {
		list, _ := splitAssignments(change) // ChangeSettings reports an error
		if len(list) > 1 {                  // the value can be the text of a customer
			return fmt.Errorf("%.64q has several settings; expected one KEY=VALUE at a time", change)
		}
		for _, a := range list {
			if isSet[a.key] {
				return fmt.Errorf("%.64q is given twice; expected it once, and a list with commas", a.key)
			}
			isSet[a.key] = a.value != ""
		}
	}
	return nil
}

// NamedSettings returns the keys of SplitSettings that valid changes set or remove.
func NamedSettings(changes string) (keys []string) {
	list, _ := splitAssignments(changes) // they are valid
	for _, a := range list {
		if quota, _, isAmount := strings.Cut(a.key, ".amounts."); isAmount {
			a.key = quota + ".amounts"
		}
		keys = append(keys, a.key)
	}
	return keys
}

// SplitSettings calls f for each key that there is, with its value in the Text of valid settings; empty: it has none.
func SplitSettings(text string, f func(key, value string)) {
	o, _ := parseOwn(text)
	for k, name := range settingNames() {
		f(name, o.valueOf(settingKey(k)))
	}
}

// JoinSettings is the reverse of SplitSettings.
func JoinSettings(valueOf func(key string) string) string {
	var words []string
	for _, name := range settingNames() {
		if v := valueOf(name); v != "" {
			words = append(words, name+"="+v)
		}
	}
	return strings.Join(words, " ")
}

// Check returns an error that names the first invalid field. s may be nil.
func (s *Settings) Check() error {
	_, err := s.own()
	return err
}

// Text returns the settings for Entry.Settings; empty: there are none. Equal settings have the same text. If Check fails,
// ParseSettings refuses the text. s may be nil.
func (s *Settings) Text() string {
	o, err := s.own()
	if err != nil {
		return "invalid"
	}
	return o.format()
}

func (s *Settings) own() (o Own, err error) {
	if s == nil {
		return o, nil
	}
	list := []assignment{{"body", s.Body}, {"tenant_in_flight", formatInt(s.InFlight)}, {"tenant_burst", formatInt(s.Burst)},
		{"weight", formatInt(s.Weight)}, {"guaranteed", formatInt(s.Guaranteed)}}
	if s.Rate != nil {
		list = append(list, assignment{"tenant_rate", formatRate(*s.Rate)})
	}
	if s.AllowFromDryRun != nil {
		list = append(list, assignment{"allow_from_dry_run", strconv.FormatBool(*s.AllowFromDryRun)})
	}
	list = s.Monthly.appendTo(s.Daily.appendTo(list, "daily_quota."), "monthly_quota.")
	list = s.Minute.appendTo(list, "minute_quota.")
	networks, err := joinList("allow_from", s.AllowFrom)
	if err != nil {
		return o, err
	}
	err = o.assign(append(list, assignment{"allow_from", networks}))
	return o, err
}

func (q *QuotaSettings) appendTo(list []assignment, prefix string) []assignment {
	if q == nil {
		return list
	}
	return q.AmountSettings.appendTo(append(list, assignment{prefix + "requests", formatInt(q.Requests)}, assignment{prefix + "bytes", q.Bytes},
		assignment{prefix + "member_time", q.MemberTime}), prefix)
}

func (q *AmountSettings) appendTo(list []assignment, prefix string) []assignment {
	if q == nil {
		return list
	}
	list = append(list, assignment{prefix + "amounts", ""}, assignment{prefix + "service", q.Service})
	for _, name := range slices.Sorted(maps.Keys(q.Amounts)) {
		list = append(list, assignment{prefix + "amounts." + name, strconv.FormatInt(q.Amounts[name], 10)})
	}
	return list
}

func formatInt(n *int) string {
	if n == nil {
		return ""
	}
	return strconv.Itoa(*n)
}

func formatRate(rate float64) string { return strconv.FormatFloat(rate, 'f', -1, 64) }

// Settings returns the settings in the form of the admin API. o may be nil.
func (o *Own) Settings() Settings {
	if o == nil {
		return Settings{}
	}
	p := o.values
	return Settings{
		Body: o.valueOf(keyBody), InFlight: o.ifGiven(keyInFlight, p.InFlight), Rate: o.ifGiven(keyRate, p.Rate), Burst: o.ifGiven(keyBurst, p.Burst),
		Weight: o.ifGiven(keyWeight, p.Weight), Guaranteed: o.ifGiven(keyGuaranteed, p.Guaranteed),
		Daily: o.quotaSettings(keyDaily, &p.Daily), Monthly: o.quotaSettings(keyMonthly, &p.Monthly), AllowFrom: value.List(o.valueOf(keyAllowFrom)),
		Minute: o.amountSettings(keyMinute, &p.Minute), AllowFromDryRun: o.ifGiven(keyDryRun, p.AllowFromDryRun),
	}
}

func (o *Own) quotaSettings(first settingKey, q *Quota) *QuotaSettings {
	s := QuotaSettings{Requests: o.ifGiven(first, q.Requests), Bytes: o.valueOf(first + quotaBytes), MemberTime: o.valueOf(first + quotaMemberTime)}
	if amounts := o.amountSettings(first+quotaAmounts, &q.AmountQuota); amounts != nil {
		s.AmountSettings = *amounts
	} else if s.Requests == nil && s.Bytes+s.MemberTime == "" {
		return nil
	}
	return &s
}

// amountSettings gets the key of the amounts, which that of the service follows.
func (o *Own) amountSettings(k settingKey, q *AmountQuota) *AmountSettings {
	if !o.has(k) && !o.has(k+1) {
		return nil
	}
	s := &AmountSettings{Service: o.valueOf(k + 1)}
	if o.has(k) {
		s.Amounts = maps.Collect(q.Amounts.All())
	}
	return s
}

func (o *Own) ifGiven[T int | float64 | bool](k settingKey, v T) *T {
	if !o.has(k) {
		return nil
	}
	return &v
}

// SettingKeys returns the keys of settings, with commas between them.
func SettingKeys() string {
	names := settingNames()
	return strings.Join(names[:], ", ")
}
