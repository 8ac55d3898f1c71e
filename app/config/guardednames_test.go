package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestLoginByHostOfTenant(t *testing.T) {
	for condition, warns := range map[string]bool{"headers: {Host: acme.a.test}": true, "headers: {Host: a.test}": false, "plans: [p]": false} {
		c, err := loadWith(t, `tenants: {identify: [{host: "{tenant}.a.test"}], directory: {file: tenants.csv}, plans: {p: {tenants: [acme]}}}
services: {app: {hosts: ["*.a.test", a.test], members: ["10.0.0.1:80"], rules: [{basic_auth: users.htpasswd, `+condition+"}]}}\n")
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(fmt.Sprint(c.Warnings), "any own host") != warns {
			t.Errorf("%s: %v", condition, c.Warnings)
		}
	}
}
