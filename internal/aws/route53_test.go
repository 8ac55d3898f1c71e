package aws

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"jetway/test/harness"
)

// TestRoute53Refusals: only a temporary one is repeated. Package zones tests the changes themselves.
func TestRoute53Refusals(t *testing.T) {
	harness.Thorough(t)
	var calls atomic.Int64
	_, newClient := mock(t, func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusBadRequest)
		if calls.Add(1) == 1 {
			fmt.Fprint(w, "<ErrorResponse><Error><Code>PriorRequestNotComplete</Code></Error></ErrorResponse>")
		} else {
			fmt.Fprint(w, "<InvalidChangeBatch><Messages><Message>it is no TXT record</Message></Messages></InvalidChangeBatch>")
		}
		return true
	})
	c := newClient(Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "s"})
	_, err := askRoute53[changeState](t.Context(), c, "ChangeResourceRecordSets", "/hostedzone/Z1/rrset", "<a/>")
	if calls.Load() != 2 || !strings.HasSuffix(fmt.Sprint(err), "it is no TXT record") {
		t.Errorf("after %d calls: %v", calls.Load(), err)
	}
}

// TestRoute53WithoutResponse: one broken connection does not cost the order of a certificate.
func TestRoute53WithoutResponse(t *testing.T) {
	harness.Thorough(t)
	var calls atomic.Int64
	_, newClient := mock(t, func(w http.ResponseWriter, _ *http.Request) bool {
		if calls.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, "<GetChangeResponse><ChangeInfo><Status>INSYNC</Status></ChangeInfo></GetChangeResponse>")
		return true
	})
	c := newClient(Config{Region: harness.AWSRegion, AccessKey: harness.AWSKey, SecretKey: "s"})
	if state, err := askRoute53[changeState](t.Context(), c, "GetChange", "/change/C1", ""); state.Status != "INSYNC" {
		t.Errorf("after %d calls: %+v, %v", calls.Load(), state, err)
	}
}
