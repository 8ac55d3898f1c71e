package filter

import (
	"fmt"
	"math"
	"time"

	"jetway/balancer"
)

// HSTS tells browsers to use only HTTPS for a host, unless the member does.
type HSTS time.Duration

// New implements Settings.
func (age HSTS) New(*Env) (Filter, error) {
	const name = "Strict-Transport-Security"
	value := fmt.Sprint("max-age=", int64(math.Ceil(time.Duration(age).Seconds()))) // 0 would delete it
	return Filter{About: "adds " + name + ": " + value + " over HTTPS", Response: func(x *Exchange) {
		if !x.mayHaveHSTS() {
			return
		}
		if _, next := x.Response.Field("strict-transport-security", 0); next < 0 {
			x.AddResponseHeader(name, value)
		}
	}}, nil
}

func (x *Exchange) mayHaveHSTS() bool {
	return x.HTTPS && !x.SelfSigned && x.Reason != string(balancer.UnknownHost) // a restricted host must look like a missing one
}
