package autoscale

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/autoscale/driver"
)

func TestWarnsOfProcessesOfRemovedCluster(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the process driver needs Linux")
	}
	settings := Settings{Driver: driver.Config{Process: &driver.ProcessConfig{Command: []string{"sleep", "60"}, StopWait: time.Second}}}
	s, err := New(Config{Clusters: []ClusterConfig{{simKey, settings}}}, Options{Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	d, start, stop := s.clusters[simKey].driver, driver.NewOrder(simKey, driver.ActionStart, 1), driver.NewOrder(simKey, driver.ActionStop, 2)
	start.Count, stop.FailedStart = 1, start.ID
	if _, err := d.Start(t.Context(), start); err != nil || s.Warnings() != nil {
		t.Error(err, s.Warnings())
	}
	s.configure(Config{}, nil)
	if got := s.Warnings(); len(got) != 1 || !strings.HasPrefix(got[0], simKey.String()) {
		t.Errorf("without the cluster: %q", got)
	}
	if err := d.Stop(t.Context(), stop); err != nil || s.Warnings() != nil {
		t.Error(err, s.Warnings())
	}
}
