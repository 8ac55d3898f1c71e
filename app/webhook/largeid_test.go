package webhook

import (
	"fmt"
	"strings"
	"testing"

	"jetway/tenant"
)

func TestLargeIDIsAlsoText(t *testing.T) {
	for id, want := range map[tenant.ID]bool{1<<53 - 1: false, 1<<53 + 1: true} {
		body := (&Event{Tenant: "acme", TenantID: id}).body("here")
		if strings.Contains(body, fmt.Sprintf(`"tenant_text_id":"%d"`, id)) != want {
			t.Error(body)
		}
	}
}
