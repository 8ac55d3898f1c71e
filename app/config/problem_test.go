package config

import "testing"

func TestRepeatedWarningLeavesNoEmptyOne(t *testing.T) {
	warnings := Problems{{Line: 1, Message: "a"}, {Line: 1, Message: "a"}}
	for range 2 {
		if got := warnings.sortAndCompact(); len(got) != 1 {
			t.Errorf("got %v", got)
		}
	}
}
