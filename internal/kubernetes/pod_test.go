package kubernetes

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestHasEnded(t *testing.T) {
	f := func(status int, body string, want, wantError bool) {
		t.Helper()
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/api/v1/namespaces/shop/pods/lb-0" {
				t.Error(r.URL)
			}
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}))
		defer server.Close()
		client, err := (&Connector{Access: Access{Server: server.URL}}).Connect(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if got, err := client.HasEnded(t.Context(), "c/shop/lb-0/a"); got != want || (err != nil) != wantError {
			t.Errorf("%v, %v", got, err)
		}
	}
	f(200, `{"metadata": {"uid": "a", "deletionTimestamp": "2020-01-01T00:00:00Z"}, "status": {"phase": "Running"}}`, false, false)
	f(200, `{"metadata": {"uid": "b"}, "status": {"phase": "Pending"}}`, true, false)
	f(200, `{"metadata": {"uid": "a"}, "status": {"phase": "Failed"}}`, true, false)
	f(404, `{"message": "pods \"lb-0\" not found"}`, true, false)
	f(404, `no route`, false, true)
	f(403, `{"message": "pods \"lb-0\" is forbidden"}`, false, true)
	f(200, `{}`, false, false)
}

func TestEndsWithPod(t *testing.T) {
	const mounts = `1 0 0:1 / / ro - overlay overlay rw
2 1 8:1 /var/lib/kubelet/pods/a/volumes/kubernetes.io~empty-dir/tmp /tmp rw shared:1 - ext4 /dev/sda1 rw
3 2 8:16 / /tmp/state rw - ext4 /dev/sdb rw
4 1 0:2 / /memory rw - tmpfs tmpfs rw
`
	for dir, want := range map[string]bool{"/var/lib/jetway": true, "/tmp/state2": true, "/tmp/state": false, "/tmp/state/a": false, "/memory/a": true} {
		if got := endsWithPod(mounts, dir); got != want {
			t.Errorf("%s: %v", dir, got)
		}
	}
}
