package admin

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"jetway/app/order"
	"jetway/internal/problem"
)

func TestErrorCodes(t *testing.T) {
	s := newFixture(t, Config{})
	f := func(r *http.Request, want problem.Code) {
		t.Helper()
		w := httptest.NewRecorder()
		s.http.Handler.ServeHTTP(w, r)
		var v ErrorResponse
		if err := json.Unmarshal(w.Body.Bytes(), &v); err != nil || v.Code != want {
			t.Errorf("got %s, want the code %s", w.Body, want)
		}
	}
	f(request("GET", "/api/v1/nothing"), problem.UnknownEndpoint)
	f(request("GET", "/api/v1/members/nobody"), problem.UnknownMember)
	f(request("POST", "/api/v1/members/nobody/drain"), problem.UnknownMember)
	f(request("POST", "/api/v1/members/nobody/eject"), problem.UnknownMember)
	f(request("POST", "/api/v1/reload?dry=1"), problem.UnknownParameter)
	f(request("GET", "/api/v1/events?after=x"), problem.BadRequest)
	f(request("DELETE", "/api/v1/reload"), problem.MethodNotAllowed)
	f(request("POST", "/api/v1/services/nothing/maintenance/on"), problem.Invalid)
	f(stranger("POST", "/api/v1/reload"), problem.Unauthorized)
	s.deps.Orders.State = func() order.State { return order.Stopping }
	f(request("POST", "/api/v1/members/nobody/drain"), problem.Busy)
}
