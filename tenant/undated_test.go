package tenant

import (
	"strings"
	"testing"
)

func TestNewTenantDatesRemovalOfItsName(t *testing.T) {
	f, err := ParseCSVFile("name,id\n#removed acme,1\n#removed bolt,2\n#deleted bolt/2/2020-01-01T00:00:00.000Z\n", nil)
	if err != nil {
		t.Fatal(err)
	}
	f.Add(Entry{Name: "acme"})
	f.Add(Entry{Name: "bolt"})
	if text, err := f.Text(); err != nil || strings.Count(text, LostNameMark) != 1 || !strings.Contains(text, "/1/") {
		t.Errorf("%v, %s", err, text)
	}
}
