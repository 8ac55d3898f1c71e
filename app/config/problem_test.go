package config

import (
	"errors"
	"testing"
)

func TestRepeatedWarningLeavesNoEmptyOne(t *testing.T) {
	warnings := Problems{{Line: 1, Message: "a"}, {Line: 1, Message: "a"}}
	for range 2 {
		if got := warnings.sortAndCompact(); len(got) != 1 {
			t.Errorf("got %v", got)
		}
	}
}

func TestMistakeInAnchorIsReportedOnce(t *testing.T) {
	_, err := Parse("f", []byte(`x-a: &a {balance: nope, colour: red}
services:
  a: {<<: *a, hosts: [a.test], members: ["10.0.0.1:80"]}
  b: {<<: *a, hosts: [b.test], members: ["10.0.0.2:80"]}`), nil)
	if got, _ := errors.AsType[Problems](err); len(got) != 2 || got[0].Key != "services.a.balance" {
		t.Errorf("want two problems, the first in service a:\n%v", err)
	}
}
